"""What a session will run, and what the files show beforehand. Nothing here imports pytest or starts a stack.

1. ``inputs.read_inputs`` reads and checks the files that the settings name.
2. ``selection`` chooses the tests that apply to those inputs, and orders them.
3. ``plan.build_plan`` returns the ``Plan`` of these tests. ``output`` turns it into text.
"""
