#!/usr/bin/env bash
# Serves `kubectl exec` and `kubectl logs` from what the stand-in for the kubelet has published in this directory.
set -euo pipefail
here=${BASH_SOURCE[0]%/*}
all=("$@") where=() words=() unknown=() container='' input='' lines=+1

fail() { echo "error: $*" >&2 && exit 1; }
get() { "$here/real" get "${where[@]}" "$@"; }

while (($#)); do
	word=$1
	shift
	case $word in
	--) break ;;
	--*=*) set -- "${word%%=*}" "${word#*=}" "$@" ;;
	-n | --namespace) where=(-n "$1") && shift ;;
	-c | --container) container=$1 && shift ;;
	--tail) lines=${1/#-1/+1} && shift ;;
	-i | -it | -ti | --stdin) input=yes ;;
	-t | --tty | -q | --quiet) ;;
	-*) unknown+=("$word") ;;
	*) words+=("$word") ;;
	esac
done
[[ ${words[0]:-} == @(exec|logs) ]] || exec -a kubectl "$here/real" "${all[@]}"
((${#unknown[@]} == 0 && ${#words[@]} == 2)) || fail "the stand-in for the kubelet can't serve: ${all[*]}"

pod=${words[1]#pod/}
if [[ $pod == */* ]]; then
	# shellcheck disable=SC2016 # the variables are the template's
	selector=$(get "$pod" -o 'go-template={{with .spec.selector}}{{range $k, $v := or .matchLabels .}}{{$k}}={{$v}},{{end}}{{end}}')
	[[ -n $selector ]] || fail "$pod has no selector"
	pod=$(get pods -l "${selector%,}" -o 'jsonpath={.items[0].metadata.name}')
fi
found=$(get pod "$pod" -o \
	'jsonpath={.metadata.uid} {.metadata.annotations.kubectl\.kubernetes\.io/default-container} {.spec.containers[0].name}')
read -r uid default _ <<<"$found"
container=${container:-$default}
[[ -e $here/$uid.$container ]] || fail "no container $container has started in the pod $pod"
mapfile -d '' published <"$here/$uid.$container"

if [[ ${words[0]} == logs ]]; then
	sed -E '/^[-0-9]+ [0-9:.]+ kubelet: /d' "${published[0]}" | tail -n "$lines"
	exit
fi
(($# > 0 && ${#published[@]} > 1)) || fail "exec needs a running container, and a command after --"
[[ -n $input ]] || exec </dev/null
exec "${published[@]:1}" "$@"
