"""What a run or a plan finds: verdicts, symptoms, assumptions, known failures and notes."""
