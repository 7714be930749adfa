#!/usr/bin/env bash
# Makes images of this machine's programs in the current directory, for scripts/kubernetes-node: tribunal.tar is the image of
# scripts/package, and the others have Python, etcd and Redis. The argument is the folder of the scripts.
set -euo pipefail

# Writes NAME.tar with the image NAME:1, which has these files with their libraries, and a shell.
image() {
    local name=$1 libraries
    shift
    mkdir -p root/usr/bin root/tmp
    mapfile -t libraries < <(find -L "$@" /bin/sh -type f \( -perm -u+x -o -name '*.so' \) -print0 |
        { xargs -0 ldd 2>/dev/null || true; } | grep -o '[[:space:]]/[^ ]*' | tr -d ' \t' | sort -u)
    cp -rL --parents "$@" /bin/sh "${libraries[@]}" root
    tar -C root -cf layer.tar .

    jq -n --arg digest "sha256:$(sha256sum layer.tar | cut -c-64)" --arg arch "$(dpkg --print-architecture)" \
        '{architecture: $arch, os: "linux", config: {Env: ["PATH=/usr/bin:/bin"]}, rootfs: {type: "layers", diff_ids: [$digest]}}' >config.json
    jq -n --arg tag "$name:1" '[{Config: "config.json", RepoTags: [$tag], Layers: ["layer.tar"]}]' >manifest.json
    tar -cf "$name.tar" manifest.json config.json layer.tar
    rm -r root layer.tar config.json manifest.json
}

# Packing takes a minute, so the image stays beside the program for the next test.
kept=$TRIBUNAL_STATIC-$(cat "$TRIBUNAL_STATIC" "$1/package" | sha256sum | cut -c-16)-image.tar
if [ ! -e "$kept" ]; then
    "$1/package" --program "$TRIBUNAL_STATIC" packages
    rm -f "$TRIBUNAL_STATIC"-*-image.tar
    mv packages/*-image.tar "$kept"
    rm -r packages
fi
cp "$kept" tribunal.tar

python=(/usr/bin/python3 "/usr/lib/$(basename "$(realpath /usr/bin/python3)")" /usr/bin/env)
image python "${python[@]}"
install -D "$TRIBUNAL_STATIC" root/usr/bin/tribunal
image with-python "${python[@]}"
image etcd /usr/bin/etcd
image redis /usr/bin/redis-server /usr/bin/getent /bin/sleep /bin/cat
