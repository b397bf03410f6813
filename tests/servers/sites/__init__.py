"""The sites that ``imitation.py`` can start. They differ from each other as much as real customers do."""
