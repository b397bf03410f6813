"""The rollout of a change to a running stack: its steps, how long to hold each, and the state that it must end in."""
