"""The options of a run: their table, their parsers, their resolved values and the images that they select."""
