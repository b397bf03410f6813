"""Rules for the deployment as a whole: its hosts, containers and pods."""
