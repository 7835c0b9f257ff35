# Words for the lines of the scripts beside this file. They speak the newest version that both daemons know.
socket=${DOCKER_HOST:-/run/docker.sock}; socket=${socket#unix://}
http() { path=$1; shift; curl -sg --unix-socket "$socket" "$@" "http://d/v1.41$path"; }
# get PATH FILTER: the status, and what jq's filter makes of the answer.
get() { send GET "$1" '' "$2"; }
# send METHOD PATH [BODY [FILTER]]: the same.
send() { http "$2" -X "$1" -H 'Content-Type: application/json' ${3:+-d "$3"} -o /run/body -w '%{http_code}\n'; [ -z "$4" ] || jq -cS "$4" /run/body; : >/run/body; }
# follow FILE METHOD PATH: asks in the background, and returns when the head of the answer is there.
follow() { : >"$1.head"; http "$3" -N -X "$2" -D "$1.head" >"$1" 2>&1 & until_ "grep -o 'HTTP/1.1 200' $1.head"; }
# hijack PATH BODY: sends a request, and its own input behind the answer's head. Then it closes its sending side and reads on.
hijack() {
  : >/run/heard
  { printf 'POST /v1.41%s HTTP/1.1\r\nHost: d\r\nContent-Type: application/json\r\nContent-Length: %s\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n%s' "$1" ${#2} "$2"
    until_ 'grep -q HTTP /run/heard' >/dev/null; cat; } | socat -t 60 - "unix:$socket" >/run/heard
  head -c 12 /run/heard; echo; sed '1,/^\r$/d' /run/heard | od -An -c
}
# make_exec CONTAINER BODY: its id.
make_exec() { http "/containers/$1/exec" -H 'Content-Type: application/json' -d "$2" | jq -r .Id; }
