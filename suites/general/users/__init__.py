"""Tries the users of the stack through stand-ins, because the files hold only hashes of their passwords."""
