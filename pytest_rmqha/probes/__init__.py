"""What scenarios use to read the stack, to wait for it and to judge what they have seen.

A probe belongs to no single scenario. Each folder has those of one subject.
"""
