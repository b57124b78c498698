#!/usr/bin/env bash
# Builds the package that the test upgrades from, once, and keeps it in a folder.
#   previous.sh FOLDER
set -euo pipefail
# The oldest commit from which an upgrade has to work: the one that has kept the files of 0.1.0.
commit=e3bd7a8413f9356559aa01e8a7a2a072fb3721c9
folder=$1

[ "$(cat "$folder/commit" 2>/dev/null)" != $commit ] || exit 0
rm -rf "$folder"
git clone --quiet --shared --no-checkout "$(git -C "$(dirname "$0")" rev-parse --show-toplevel)" "$folder/source"
cd "$folder/source"
git checkout --quiet $commit
CARGO_TARGET_DIR=$PWD/target cargo xtask dist
mv target/dist/*.deb ..
cd .. && rm -rf source
echo $commit >commit
