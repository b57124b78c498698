#!/usr/bin/env bash
# Builds the package that the test upgrades from, once, and keeps it in a folder.
#   previous.sh FOLDER TARGET_FOLDER
set -euo pipefail
# The oldest commit from which an upgrade has to work: the first with `tenure upgrade`.
commit=5d84730560df2a8ad418aaec1e415d2468b7598d
folder=$1 release=$(realpath -m "$2/release")

[ "$(cat "$folder/commit" 2>/dev/null)" != $commit ] || exit 0
rm -rf "$folder"
git clone --quiet --shared --no-checkout "$(git -C "$(dirname "$0")" rev-parse --show-toplevel)" "$folder/source"
cd "$folder/source"
# A copy, not the folder itself: cargo tells versions of a file by their age, and would take the old code for the new.
mkdir target
[ ! -d "$release" ] || cp -a "$release" target
git checkout --quiet $commit
CARGO_TARGET_DIR=$PWD/target cargo xtask dist
mv target/dist/*.deb ..
cd .. && rm -rf source
echo $commit >commit
