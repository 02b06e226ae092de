# Completion of estorajed for bash. Written by 'make rewrite'.

_estorajed() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} joined= words= dash=
	local flags='-help -version -name -dataPath -config -host -port -bind -certs -tls -drain-delay -stall-timeout -token-file -open-metrics -allow-origin -allow-host -max-value-size -partitions -scrub-period -repair-rate -expire -quota -keep -audit -public -log-level -log-format -debug -trace-sample -otlp-endpoint -initialCluster -add -peer-port -admin-port -etcd-client-port -etcd-peer-port -replicas -max-voters -zone -weight -replace-after -drain-on-stop'
	local i next='health status explain ls du watch export import verify delete expire versions restore destroy plan drain undrain remove weight pause cancel resume forget check-config certs token rescue lock load help version'
	COMPREPLY=()
	# Readline splits -name=value into three words: the flag, '=' and the value.
	if [[ $word == = ]]; then
		word= joined=yes
	elif [[ $before == = ]]; then
		before=${COMP_WORDS[COMP_CWORD - 2]} joined=yes
	fi
	case ${before/#--/-} in
	-dataPath) compopt -o dirnames; return ;;
	-config) compopt -o default; return ;;
	-certs) compopt -o dirnames; return ;;
	-tls) words='required optional mutual' ;;
	-token-file) compopt -o default; return ;;
	-open-metrics) [[ $joined ]] && words='true false' ;;
	-log-level) words='trace debug info warn error off' ;;
	-log-format) words='text json' ;;
	-debug) [[ $joined ]] && words='true false' ;;
	-add) [[ $joined ]] && words='true false' ;;
	-drain-on-stop) [[ $joined ]] && words='true false' ;;
	-cacert) compopt -o default; return ;;
	-to) compopt -o dirnames; return ;;
	-name | -host | -port | -bind | -drain-delay | -stall-timeout | -allow-origin | -allow-host | -max-value-size | -partitions | -scrub-period | -repair-rate | -expire | -quota | -keep | -audit | -public | -trace-sample | -otlp-endpoint | -initialCluster | -peer-port | -admin-port | -etcd-client-port | -etcd-peer-port | -replicas | -max-voters | -zone | -weight | -replace-after | -url | -prefix | -key | -except | -into | -links | -at | -read | -write | -ttl | -wait) return ;;
	esac
	# Flags may stand before the command.
	for ((i = 1; i < COMP_CWORD; i++)); do
		case ${COMP_WORDS[i]} in
		health) flags+=' -url -cacert' next='' ;;
		status) flags+=' -watch -json -url -cacert' next='' ;;
		explain) flags+=' -json -url -cacert' next='' ;;
		ls) flags+=' -l -r -url -cacert' next='' ;;
		du) flags+=' -bytes -url -cacert' next='' ;;
		watch) flags+=' -json -url -cacert' next='' ;;
		export) flags+=' -prefix -key -except -to -url -cacert' next='' ;;
		import) flags+=' -overwrite -dry-run -prefix -key -except -into -edited -links -expired -url -cacert' next=''; [[ $words || $word == -* ]] || { compopt -o default; return; } ;;
		verify) flags+=' -offline -prefix -key -except -into -edited -links -expired -url -cacert' next=''; [[ $words || $word == -* ]] || { compopt -o default; return; } ;;
		delete) flags+=' -prefix -all -yes -url -cacert' next='' ;;
		expire) flags+=' -prefix -all -own-ttl -yes -url -cacert' next='' ;;
		versions) flags+=' -prefix -url -cacert' next='' ;;
		restore) flags+=' -prefix -all -at -yes -url -cacert' next='' ;;
		destroy) flags+=' -prefix -all -yes -url -cacert' next='' ;;
		plan) flags+=' -wait -url -cacert' next='stop drain undrain remove weight' ;;
		drain) flags+=' -url -cacert' next='' ;;
		undrain) flags+=' -url -cacert' next='' ;;
		remove) flags+=' -url -cacert' next='' ;;
		weight) flags+=' -url -cacert' next='' ;;
		pause) flags+=' -url -cacert' next='' ;;
		cancel) flags+=' -url -cacert' next='' ;;
		resume) flags+=' -url -cacert' next='' ;;
		forget) flags+=' -yes -url -cacert' next='' ;;
		check-config) flags+='' next='' ;;
		certs) flags+=' -client' next='' ;;
		token) flags+=' -read -write -metrics -admin' next='' ;;
		rescue) flags+=' -yes' next='' ;;
		lock) flags+=' -ttl -wait -url -cacert' next='' ;;
		load) flags+=' -url -cacert' next='' ;;
		help) flags+='' next='health status explain ls du watch export import verify delete expire versions restore destroy plan drain undrain remove weight pause cancel resume forget check-config certs token rescue lock load help version' ;;
		version) flags+='' next='' ;;
		*) continue ;;
		esac
		((i + 1 == COMP_CWORD)) || next=
		break
	done
	if [[ ! $words ]]; then
		words=$flags
		if [[ $next && $word != -* ]]; then
			words=$next
		elif [[ $word == --* ]]; then
			dash=-
		fi
	fi
	mapfile -t COMPREPLY < <(compgen -P "$dash" -W "$words" -- "${word#"$dash"}")
} &&
	complete -F _estorajed estorajed
