# ask QUESTION... returns only if the operator agrees. Descriptor 3 is the script's standard input.
ask() {
  local answer=''
  say "$@" "Type yes to continue."
  read -r answer <&3 || true
  [[ $answer == yes ]] || fail "The answer was not yes."
}

# before_action STEP FUNCTION BROKER DESCRIPTION. Add your own checks here: a failure stops the script.
before_action() {
  say "Step $1: $4"
}
