#!/bin/bash
# Extracts a commit's source into DIRECTORY, unless that exists.
#   extract-commit.sh COMMIT DIRECTORY
set -euo pipefail
commit=$1 directory=$2
[ ! -d "$directory" ] || exit 0

if ! git cat-file -e "$commit^{commit}"; then
  echo "commit $commit is missing from this clone; fetch it with git fetch --unshallow" >&2
  exit 1
fi

# An interrupted run must not leave a directory that looks complete.
mkdir -p "$directory.partial"
git archive "$commit" | tar -xf - -C "$directory.partial"
mv "$directory.partial" "$directory"
