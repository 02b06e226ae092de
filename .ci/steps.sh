# How .ci/run runs its steps and reports on them. The function 'steps' there says what they are.

logs=bin/ci
jobs=()      # the process IDs of the background jobs
failed=false # this decides the exit code; no file does, because the disk may be full

# run_steps [NAME...] runs the named steps, or all of them, and exits.
run_steps() {
	state=$(mktemp -d "${TMPDIR:-/tmp}/ci.XXXXXX") || exit # in files, because background jobs report there too
	trap 'rm -rf "$state"' EXIT
	touch "$state/failed" "$state/timings"
	local name list
	list=$(listing=true wanted='' steps)
	if [ "$*" = -list ]; then
		echo "$list"
		exit
	fi
	for name; do
		cut -d ' ' -f 1 <<<"$list" | grep -qxF -e "$name" && continue
		printf 'there is no step "%s"; nothing was run. The steps are:\n%s\n' "$name" "$list" >&2
		exit 2
	done
	mkdir -p $logs || exit
	trap finish EXIT
	listing=false wanted=$*
	steps
	await_background
	complete=true
	exit
}

is_wanted() { [[ -z $wanted || " $wanted " == *" $1 "* ]]; }

# step NAME COMMAND... runs the command, and records how long it took and whether it failed.
step() {
	local name=$1 began=$SECONDS line code
	shift
	line=$(printf '%-18s %s' "$name" "$(quoted "$@")")
	if $listing; then
		echo "$line"
	elif is_wanted "$name"; then
		printf '\n== %s: %s\n' "$name" "$(quoted "$@")"
		(set -e; "$@") 2>&1 | tee "$logs/$name.log" # not in a condition, where set -e has no effect
		code=$?
		printf '%5d s  %s\n' $((SECONDS - began)) "$name" >>"$state/timings"
		if [ $code != 0 ]; then
			failed=true
			echo "$line" >>"$state/failed"
			echo "== $name FAILED with exit code $code"
		fi
	fi
}

# skip NAME REASON stands for a step that this machine cannot run. That is a failure if the step was asked for by name.
skip() {
	if [ -n "$wanted" ]; then
		step "$1" sh -c 'echo "$0"; exit 1' "$2"
	else
		printf '%-18s skipped: %s\n' "$1" "$2"
	fi
}

# quoted WORD... prints a command as a person would type it.
quoted() {
	local word words=()
	for word; do
		[[ $word != *[^[:alnum:]_./=-]* ]] || word="'${word//\'/\'\\\'\'}'"
		words+=("$word")
	done
	echo "${words[*]}"
}

# background COMMAND... runs steps beside those that follow. Their output appears at the next await_background.
background() {
	if $listing; then
		"$@"
		return
	fi
	set -m # a process group of its own, so that finish ends its children, too
	{ failed=false; "$@"; ! $failed; } </dev/null >"$state/job${#jobs[@]}" 2>&1 &
	jobs+=($!)
	set +m
}

await_background() {
	local i
	for i in "${!jobs[@]}"; do
		wait "${jobs[i]}" || { failed=true; echo '== a job in the background FAILED or was killed:'; }
		cat "$state/job$i"
	done
	jobs=()
}

# finish prints the timings and the failed steps, also after an interruption. It sets the exit code.
finish() {
	local i name command
	for i in "${!jobs[@]}"; do
		kill -- "-${jobs[i]}" 2>/dev/null
	done
	printf '\n== timings of turn %s\n' "$TURN"
	cat "$state/timings"
	printf '%5d s  total\n' $SECONDS
	while read -r name command; do
		printf '\n== FAILED: %s\n   command: %s\n   again:   TURN=%s .ci/run %s\n   log:     %s\n' \
			"$name" "$command" "$TURN" "$name" "$logs/$name.log"
		{ grep -a -m 10 -e '^ *--- FAIL' -e '^FAIL.' "$logs/$name.log" || tail -n 5 "$logs/$name.log"; } | sed 's/^/   | /'
	done <"$state/failed"
	rm -rf "$state"
	if ! ${complete:-false}; then
		printf '\n== the run was interrupted\n'
		exit 1
	elif $failed; then
		printf '\n== the run failed\n'
		exit 1
	fi
	printf '\n== no step failed\n'
	exit 0
}
