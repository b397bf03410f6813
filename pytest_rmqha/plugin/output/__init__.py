"""What a session prints, and what it attaches to its reports."""
