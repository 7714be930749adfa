#!/bin/sh
# The test commands of counter.yaml.
set -eu
assert() {
    printf '{"antithesis_assert":{"hit":true,"must_hit":true,"assert_type":"%s","message":"%s","condition":%s}}\n' \
        "$@" >>"$ANTITHESIS_SDK_LOCAL_OUTPUT"
}
number() { redis-cli -h store incrby count "$1" | grep -x '[0-9][0-9]*'; }
add() { ! number 1 || echo >>/tmp/added; }
compare() {
    added=$(grep -c '' /tmp/added || true)
    until count=$(number 0); do sleep 1; done
    assert always "no increment is lost" "$([ "$count" -ge "$added" ] && echo true || echo false)"
    assert sometimes "the count is negative" false
}

case ${0##*/} in
first_*) cat /tmp/ready >/tmp/added ;;
parallel_*) [ ! -e /tmp/alone ] && sleep 0.5 && add ;;
serial_*) mkdir /tmp/alone && sleep 0.5 && add && find /tmp/alone -delete ;;
singleton_*) for _ in 1 2 3 4 5 6; do add && sleep 1; done ;;
*) compare ;;
esac
