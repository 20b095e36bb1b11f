#!/usr/bin/env bash
# Runs each fuzz target for a fixed time: test/fuzz.sh TIME [NAME-PATTERN [PACKAGES]]. One target runs per processor, with one worker.
# Targets are found in the source text, so packages without a target are not compiled.
set -euo pipefail

# one runs one target and prints its last lines, or everything if it failed.
one() {
	local time=$1 package=$2 name=$3 log status=0
	log=$(mktemp)
	go test -run '^$' -fuzz "^$name\$" -fuzztime "$time" -parallel 1 "$package" >"$log" 2>&1 || status=$?
	# The go command sometimes reports its own deadline as a failure (golang/go#75804), although no input has failed.
	if [[ $status != 0 ]] && grep -q 'context deadline exceeded' "$log" && ! grep -q 'Failing input' "$log"; then
		echo "fuzz: $package $name met golang/go#75804, run again"
		status=0
		go test -run '^$' -fuzz "^$name\$" -fuzztime "$time" -parallel 1 "$package" >"$log" 2>&1 || status=$?
	fi
	if [[ $status == 0 ]]; then
		printf 'fuzz: ok     %s %s: %s\n' "$package" "$name" "$(grep -E '^fuzz: elapsed' "$log" | tail -n 1 | cut -d, -f2-)"
	else
		printf 'fuzz: FAILED %s %s\n%s\n' "$package" "$name" "$(cat "$log")"
	fi
	rm -f "$log"
	return "$status"
}

if [[ ${1:-} == --one ]]; then
	shift
	one "$@"
	exit
fi

time=${1:?how long each target runs, such as 20s}
pattern=${2:-.}
packages=${3:-./...}
targets=()
while IFS=: read -r file _ declaration; do
	package=$(dirname "$file")
	name=$(sed -E 's/^func (Fuzz[A-Za-z0-9_]+).*/\1/' <<<"$declaration")
	[[ $name =~ $pattern ]] || continue
	[[ $packages == ./... || $package == "${packages%/}" || ($packages == */... && $package/ == "${packages%...}"*) ]] || continue
	targets+=("$time" "$package" "$name")
done < <(grep -rnE --include='*_test.go' '^func Fuzz[A-Za-z0-9_]+\(' . | sort)

if [[ ${#targets[@]} == 0 ]]; then
	echo "fuzz: no target matches $pattern in $packages" >&2
	exit 1
fi
status=0
printf '%s\0' "${targets[@]}" | xargs -0 -n 3 -P "$(nproc 2>/dev/null || echo 2)" "$0" --one || status=1
echo "fuzz: $((${#targets[@]} / 3)) targets, $([[ $status == 0 ]] && echo none || echo some) failed"
exit "$status"
