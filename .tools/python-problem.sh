#!/bin/bash
# Prints why python3 cannot create the environment for tests, or nothing if it can.
# The packages in sdk/python/requirements.txt are pinned for this version. make versions-test covers older ones.
if ! python3 -c '' 2>/dev/null; then
  echo "python3 was not found; install Python 3.15 or newer"
elif ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))'; then
  echo "python3 is $(python3 -V); install Python 3.15 or newer"
elif ! python3 -c 'import ensurepip, venv' 2>/dev/null; then
  echo "python3 cannot create virtual environments; install python3-venv"
fi
