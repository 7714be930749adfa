#!/usr/bin/env bash
# with-hosts.sh SETUP PROGRAM ARGUMENT...
#
# Runs a command of Tribunal on two SSH hosts, 10.57.0.1 and 10.57.0.2, in namespaces that end with this script. Each host first runs the
# shell code SETUP, with its number in $host. The home of root there is /run/home. Files are written to the working directory.
set -euo pipefail
PATH=/usr/sbin:$PATH
if [ $$ != 1 ]; then
    exec unshare --net --mount --pid --fork --kill-child --mount-proc bash "$0" "$@"
fi
setup=$1
shift

mount -t tmpfs tmpfs /run
ip link set lo up
ip link add switch type bridge
ip addr add 10.57.0.254/24 dev switch
ip link set switch up
[ -e key ] || ssh-keygen -q -t ed25519 -N '' -f key
echo "* $(cat key.pub)" >known
printf 'm1 10.57.0.1\nm2 10.57.0.2\n' >hosts

cat >host.sh <<END
mount -t tmpfs tmpfs /run
mkdir /run/sshd /run/home /run/remote
shell=/bin/bash
$setup
{ echo "root:*:0:0::/run/home:\$shell"; grep -v ^root: /etc/passwd; } >/run/passwd
mount --bind /run/passwd /etc/passwd
/usr/sbin/sshd -f /dev/null -h "$PWD/key" -o "AuthorizedKeysFile=$PWD/key.pub" -o StrictModes=no -o UsePAM=no -o PidFile=/run/sshd.pid
timeout 60 sh -c 'until [ -e /run/sshd.pid ]; do sleep 0.01; done'
END
for host in 1 2; do
    ip netns add "m$host"
    ip link add "to$host" master switch up type veth peer name eth0 netns "m$host"
    ip -n "m$host" addr add "10.57.0.$host/24" dev eth0
    ip -n "m$host" link set eth0 up
    ip -n "m$host" link set lo up
    nsenter --net="/run/netns/m$host" unshare --mount env "host=$host" bash -e host.sh
done

[ "$2" = clean ] || set -- "$@" --on ssh
"$@" --hosts hosts --key key --known-hosts known --ssh-config none --ssh-user root --remote-dir "/run/remote/it's here!"
