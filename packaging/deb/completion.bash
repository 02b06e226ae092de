# Completion of estorajed for bash. Written by 'make rewrite'.

_estorajed() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} joined= words= dash=
	local flags='-help -version -name -dataPath -config -host -port -bind -certs -tls -drain-delay -stall-timeout -token-file -require-tokens -open-metrics -allow-origin -allow-host -site-host -max-value-size -cache-size -partitions -scrub-period -repair-rate -expire -quota -keep -audit -public -log-level -log-format -debug -trace-sample -otlp-endpoint -initialCluster -secret -await-restore -add -peer-port -admin-port -etcd-client-port -etcd-peer-port -replicas -max-voters -zone -weight -replace-after -drain-on-stop'
	local i next='get put ls stat cp rm health status events top report explain du watch export import verify record delete expire versions restore recover destroy init join invite secret print token tokens revoke rule rules policy plan drain undrain remove weight pause cancel resume forget check-config certs rescue lock load help version'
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
	-require-tokens) [[ $joined ]] && words='true false' ;;
	-open-metrics) [[ $joined ]] && words='true false' ;;
	-log-level) words='trace debug info warn error off' ;;
	-log-format) words='text json' ;;
	-debug) [[ $joined ]] && words='true false' ;;
	-secret) compopt -o default; return ;;
	-await-restore) [[ $joined ]] && words='true false' ;;
	-add) [[ $joined ]] && words='true false' ;;
	-drain-on-stop) [[ $joined ]] && words='true false' ;;
	-cacert) compopt -o default; return ;;
	-token-from) compopt -o default; return ;;
	-to) compopt -o dirnames; return ;;
	-policy) compopt -o default; return ;;
	-update) compopt -o default; return ;;
	-name | -host | -port | -bind | -drain-delay | -stall-timeout | -allow-origin | -allow-host | -site-host | -max-value-size | -cache-size | -partitions | -scrub-period | -repair-rate | -expire | -quota | -keep | -audit | -public | -trace-sample | -otlp-endpoint | -initialCluster | -peer-port | -admin-port | -etcd-client-port | -etcd-peer-port | -replicas | -max-voters | -zone | -weight | -replace-after | -if-match | -url | -into | -ttl | -type | -since | -prefix | -key | -except | -links | -code-page | -at | -read | -write | -like | -drop | -wait | -conflict-exit-code) return ;;
	esac
	# Flags may stand before the command.
	for ((i = 1; i < COMP_CWORD; i++)); do
		case ${COMP_WORDS[i]} in
		get) flags+=' -if-match -escaped -url -cacert -token-from' next=''; [[ $words || $word == -* ]] || { compopt -o default; return; } ;;
		put) flags+=' -into -ttl -type -if-absent -if-match -json -escaped -url -cacert -token-from' next=''; [[ $words || $word == -* ]] || { compopt -o default; return; } ;;
		ls) flags+=' -l -r -url -cacert -token-from' next='' ;;
		stat) flags+=' -json -escaped -url -cacert -token-from' next='' ;;
		cp) flags+=' -overwrite -if-match -ttl -type -escaped -url -cacert -token-from' next='' ;;
		rm) flags+=' -f -if-match -escaped -url -cacert -token-from' next='' ;;
		health) flags+=' -settled -url -cacert -token-from' next='' ;;
		status) flags+=' -watch -json -url -cacert -token-from' next='' ;;
		events) flags+=' -since -json -url -cacert -token-from' next='' ;;
		top) flags+=' -watch -json -url -cacert -token-from' next='' ;;
		report) flags+=' -url -cacert -token-from' next='' ;;
		explain) flags+=' -json -url -cacert -token-from' next='' ;;
		du) flags+=' -bytes -url -cacert -token-from' next='' ;;
		watch) flags+=' -json -url -cacert -token-from' next='' ;;
		export) flags+=' -prefix -key -except -to -url -cacert -token-from' next='' ;;
		import) flags+=' -overwrite -dry-run -prefix -key -except -into -edited -links -code-page -expired -url -cacert -token-from' next=''; [[ $words || $word == -* ]] || { compopt -o default; return; } ;;
		verify) flags+=' -offline -prefix -key -except -into -edited -links -code-page -expired -url -cacert -token-from' next=''; [[ $words || $word == -* ]] || { compopt -o default; return; } ;;
		record) flags+=' -url -cacert -token-from' next='backup no-backups certificate no-certificate' ;;
		delete) flags+=' -prefix -all -yes -url -cacert -token-from' next='' ;;
		expire) flags+=' -prefix -all -own-ttl -yes -url -cacert -token-from' next='' ;;
		versions) flags+=' -prefix -url -cacert -token-from' next='' ;;
		restore) flags+=' -prefix -all -at -delete-newer -yes -url -cacert -token-from' next='' ;;
		recover) flags+=' -policy -overwrite -incomplete -url -cacert -token-from' next='' ;;
		destroy) flags+=' -prefix -all -markers -yes -url -cacert -token-from' next='' ;;
		init) flags+='' next='' ;;
		join) flags+='' next='' ;;
		invite) flags+=' -url -cacert -token-from' next='' ;;
		secret) flags+=' -new' next='' ;;
		print) flags+=' -to -update -url -cacert -token-from' next='ca caddy nginx haproxy prometheus' ;;
		token) flags+=' -read -write -metrics -admin -like -ttl -export -to -url -cacert -token-from' next='' ;;
		tokens) flags+=' -url -cacert -token-from' next='' ;;
		revoke) flags+=' -url -cacert -token-from' next='' ;;
		rule) flags+=' -drop -dry-run -yes -url -cacert -token-from' next='' ;;
		rules) flags+=' -url -cacert -token-from' next='' ;;
		policy) flags+=' -dry-run -revive -yes -to -url -cacert -token-from' next='apply adopt drop token-file' ;;
		plan) flags+=' -wait -url -cacert -token-from' next='stop drain undrain remove weight' ;;
		drain) flags+=' -url -cacert -token-from' next='' ;;
		undrain) flags+=' -url -cacert -token-from' next='' ;;
		remove) flags+=' -url -cacert -token-from' next='' ;;
		weight) flags+=' -url -cacert -token-from' next='' ;;
		pause) flags+=' -url -cacert -token-from' next='' ;;
		cancel) flags+=' -url -cacert -token-from' next='' ;;
		resume) flags+=' -url -cacert -token-from' next='' ;;
		forget) flags+=' -yes -url -cacert -token-from' next='' ;;
		check-config) flags+='' next='' ;;
		certs) flags+=' -client -ca' next='' ;;
		rescue) flags+=' -rejoin -yes' next='' ;;
		lock) flags+=' -ttl -wait -conflict-exit-code -url -cacert -token-from' next='' ;;
		load) flags+=' -url -cacert -token-from' next='' ;;
		help) flags+='' next='get put ls stat cp rm health status events top report explain du watch export import verify record delete expire versions restore recover destroy init join invite secret print token tokens revoke rule rules policy plan drain undrain remove weight pause cancel resume forget check-config certs rescue lock load help version flags all' ;;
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
