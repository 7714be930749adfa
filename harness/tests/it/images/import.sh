#!/bin/bash
# Makes an image of this machine's files, with the libraries that they need: import.sh NAME PATH...
set -euo pipefail
paths=(/usr/bin/{sh,cat,chmod,chown,env,find,grep,hostname,id,mkdir,setpriv,sleep,sort,stat,sync} "${@:2}")
mapfile -t libraries < <(find -H "${paths[@]}" -type f \( -executable -o -name '*.so*' \) ! -name 'llvm*' -exec ldd {} + 2>/dev/null |
    grep -o '/[^ ]* (' | cut -d' ' -f1 | sort -u)

own=$(mktemp -d)
trap 'rm -r "$own"' EXIT
mkdir -p "$own"/files/{etc,run,tmp,var}
chmod 1777 "$own/files/tmp"
ln -s usr/bin "$own/files/bin"
ln -s /run "$own/files/var/run"
printf 'root:x:0:0::/root:/bin/sh\nservice:x:999:998::/home/service:/bin/sh\n' >"$own/files/etc/passwd"
printf 'root:x:0:\nservice:x:998:\n' >"$own/files/etc/group"

tar -chf "$own/tar" --exclude={test,bitcode,man,'config-*'} -C / "${paths[@]#/}" "${libraries[@]#/}"
tar -rf "$own/tar" -C "$own/files" .
docker import "$own/tar" "$1"
