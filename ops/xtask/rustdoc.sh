#!/usr/bin/env bash
# rustdoc for `cargo xtask verify`, which needs only its warnings. Writes each crate to a folder of its own, and deletes that.
# In a shared folder, each crate would write the search index of all the others again, which takes minutes.
set -euo pipefail
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
arguments=() previous=
for argument in "$@"; do
    [ "$previous" != -o ] || argument=$folder
    arguments+=("$argument") previous=$argument
done
rustdoc "${arguments[@]}"
