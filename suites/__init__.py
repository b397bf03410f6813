"""The shipped scenarios, in a folder for each subject. Their imports are relative, so a copy can have any name."""
