#!/usr/bin/env bash
# Makes an image from scratch of programs and the libraries that they load, as an archive for `docker load`. Needs no container engine.
#   image.sh ARCHIVE CONFIG ROOT TAG...
# ROOT has the files, with the programs in usr/bin. Its empty folders are for volumes, and belong to the user 65532. CONFIG is the
# object `config` of https://github.com/opencontainers/image-spec/blob/main/config.md
set -euo pipefail
archive=$1 config=$2 root=$3
shift 3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

for library in $(ldd "$root"/usr/bin/* 2>/dev/null | grep -oP '\s\K/\S+' | sort -u); do
    install -D "$library" "$root$library"
done
chmod -R u=rwX,go=rX "$root"
pack=(tar -C "$root" --numeric-owner --mtime=@0 --no-recursion --files-from=- -f "$work/layer.tar")
(cd "$root" && find . -mindepth 1 ! \( -type d -empty \) -printf '%P\n' | sort) | "${pack[@]}" --create --owner=0 --group=0
(cd "$root" && find . -mindepth 1 -type d -empty -printf '%P\n' | sort) | "${pack[@]}" --append --owner=65532 --group=65532

architecture=$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')
printf '{"os":"linux","architecture":"%s","config":%s,"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
    "$architecture" "$config" "$(sha256sum <"$work/layer.tar" | cut -d ' ' -f 1)" >"$work/config.json"
tags=$(printf '"%s",' "$@")
printf '[{"Config":"config.json","RepoTags":[%s],"Layers":["layer.tar"]}]' "${tags%,}" >"$work/manifest.json"
# Not compressed, because older versions of Podman could not load it.
tar -C "$work" --owner=0 --group=0 -cf "$archive" manifest.json config.json layer.tar
