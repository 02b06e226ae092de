# Completion of estorajed for bash. Written by 'make rewrite'.

_estorajed() {
	local word=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} joined= words= dash=
	local flags='-help -version -name -dataPath -config -host -port -bind -certs -tls -drain-delay -stall-timeout -token-file -open-metrics -max-value-size -partitions -scrub-period -repair-rate -log-level -log-format -debug -trace-sample -otlp-endpoint -initialCluster -add -peer-port -admin-port -etcd-client-port -etcd-peer-port -replicas -max-voters -zone -weight -replace-after -drain-on-stop'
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
	-name | -host | -port | -bind | -drain-delay | -stall-timeout | -max-value-size | -partitions | -scrub-period | -repair-rate | -trace-sample | -otlp-endpoint | -initialCluster | -peer-port | -admin-port | -etcd-client-port | -etcd-peer-port | -replicas | -max-voters | -zone | -weight | -replace-after) return ;;
	esac
	case ${COMP_WORDS[1]} in
	status) flags+=' -watch -json' ;;
	explain) flags+=' -json' ;;
	plan) flags+=' -wait' ;;
	forget) flags+=' -yes' ;;
	certs) flags+=' -client' ;;
	rescue) flags+=' -yes' ;;
	token) flags+=' -read -write -metrics -admin' ;;
	esac
	if [[ ! $words ]]; then
		words=$flags
		if ((COMP_CWORD == 1)) && [[ $word != -* ]]; then
			words='check-config health status explain drain undrain remove plan forget certs rescue weight pause cancel resume token load'
		elif [[ $word == --* ]]; then
			dash=-
		fi
	fi
	mapfile -t COMPREPLY < <(compgen -P "$dash" -W "$words" -- "${word#"$dash"}")
} &&
	complete -F _estorajed estorajed
