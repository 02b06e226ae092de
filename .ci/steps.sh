# How .ci/run runs its steps and reports on them. There, the function NAME_steps has the steps of a group.

logs=bin/ci
jobs=()      # the process IDs of the background jobs
finished=''  # the groups that have run whole
failed=false # this decides the exit code; no file does, because the disk may be full

# run_steps [NAME...] runs the named groups and steps, or those of this turn, and exits.
run_steps() {
	state=$(mktemp -d "${TMPDIR:-/tmp}/ci.XXXXXX") || exit # in files, because background jobs report there too
	trap 'rm -rf "$state"' EXIT
	touch "$state/failed" "$state/timings"
	local name list
	groups="core $(.ci/turn groups)" || exit
	list=$(listing=true wanted='' each_group) || exit
	case $* in
	-list) echo "$list" && exit ;;
	all) wanted=$groups PARTS=all ;;
	'') wanted="core $(.ci/turn picked)" && .ci/turn || exit ;;
	*) wanted=$* ;;
	esac
	for name in $wanted; do
		if has "$groups" "$name"; then
			wanted+=' setup'
		elif ! has "$(awk '{ printf "%s %s ", $1, $2 }' <<<"$list")" "$name"; then
			printf 'there is no group or step "%s"; nothing was run. These exist:\n%s\n' "$name" "$list" >&2
			exit 2
		fi
	done
	mkdir -p $logs || exit
	trap finish EXIT
	listing=false
	each_group
	await_background
	complete=true
	exit
}

# has LIST WORD reports whether the list has the word.
has() { [[ " $1 " == *" $2 "* ]]; }

# each_group goes through all steps, with $group set to their group.
each_group() {
	group=setup
	setup_steps || return
	for group in $groups; do
		declare -F "${group}_steps" >/dev/null || { echo "the group $group has no steps" >&2 && exit 2; }
		"${group}_steps"
		! has "$wanted" "$group" || finished+=" $group"
	done
}

# step NAME COMMAND... runs the command, and records how long it took and whether it failed.
step() {
	local name=$1 began=$SECONDS command code
	shift
	$listing || has "$wanted" "$group" || has "$wanted" "$name" || return 0
	command=$(quoted "$@")
	if $listing; then
		printf '%-10s %-18s %s\n' "$group" "$name" "$command"
	else
		printf '\n== %s: %s\n' "$name" "$command"
		(set -e; "$@") 2>&1 | tee "$logs/$name.log" # not in a condition, where set -e has no effect
		code=$?
		printf '%5d s  %-10s %s\n' $((SECONDS - began)) "$group" "$name" >>"$state/timings"
		if [ $code != 0 ]; then
			failed=true
			echo "$name $command" >>"$state/failed"
			echo "== $name FAILED with exit code $code"
		fi
	fi
}

# skip NAME REASON stands for a step that this machine cannot run. That is a failure if the step was asked for by name.
skip() {
	if $listing || has "$wanted" "$1"; then
		step "$1" sh -c 'echo "$0"; exit 1' "$2"
	elif has "$wanted" "$group"; then
		printf 'skipped  %-10s %s: %s\n' "$group" "$1" "$2" | tee -a "$state/timings"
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

# finish prints the timings, the groups left out and the failed steps, also after an interruption. It sets the exit code.
finish() {
	local i name command left=''
	for i in "${!jobs[@]}"; do
		kill -- "-${jobs[i]}" 2>/dev/null
	done
	printf '\n== timings of turn %s\n' "$TURN"
	cat "$state/timings"
	printf '%5d s  total\n' $SECONDS
	for name in $groups; do
		has "$finished" "$name" || left+=" $name"
	done
	printf '\n== groups left out:%s\n' "${left:- none}"
	while read -r name command; do
		printf '\n== FAILED: %s\n   command: %s\n   again:   TURN=%s .ci/run %s\n   log:     %s\n' \
			"$name" "$command" "$TURN${PARTS:+ PARTS=$PARTS}" "$name" "$logs/$name.log"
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
