/** The machine on which the examples run: a server, an agent and a user, with the names that the manuals use. */

const POLICY = `admins: [alice]
rules:
  - { name: all, allow: [alice, group:team], sites: ['*'], nodes: ['*'], logins: ['{user}', root], publish: [20000-20099] }
  - { name: subnet, allow: [everyone], sites: ['*'], networks: [10.1.0.0/16, '*.monitoring'] }
  - { name: no-databases, deny: [everyone], sites: ['*'], nodes: ['db:3306'] }
  - { name: on-call, allow: [everyone], sites: [berlin], nodes: [db], requestable: { approvers: [alice, carol], maxDuration: 4h } }
`;

/** Functions for the adaptations, and the services that the nodes lead to. Every address is on this machine. */
const PREPARE = String.raw`
set +x
cd "$HOME" && rm -rf .ssh .config/xylem && mkdir -m 700 .ssh
hostname web
echo '127.0.0.1 localhost web root.example xylem.internal grafana.monitoring' > /etc/hosts
ip address add 10.1.0.5/32 dev lo
for user in alice deploy; do useradd --create-home --password '*' $user; done
(umask 077; echo 'a long enough password' > /run/password)
mkdir -p /run/sshd /run/www /etc/xylem && echo 'Hello from berlin' > /run/www/index.html
systemctl start ssh
rm -f /run/nologin
python3 -m http.server 8080 --bind 127.0.0.1 --directory /run/www 2>/dev/null &

request= recording= old_root= audit_log=/var/lib/xylem/server/registry.audit

sudo() { "$@"; }
retry() { local end=$((SECONDS + 60)); until "$@"; do [ $SECONDS -lt $end ] && sleep 0.5 || return 1; done; }
printed() { grep -hoE "$1" /out/*.log | tail -n 1; }
pin() { printed 'sha256:[0-9a-f]{64}'; }
token() { xylem tokens add --site berlin "$@" 2>/dev/null; }
log_in() { xylem login --root root.example:7200 --pin "$(pin)" --password-file /run/password "$@"; }
is_offered() { xylem ls | grep -v OFFLINE | grep -q "^$1 "; }

start_server() {
  xylem server --site berlin --address root.example --user alice --password-file /run/password --yes &> /out/00.log
}
start_agent() {
  token --label env=prod | xylem join --name a1 --yes --ssh --node web=127.0.0.1:22 --node web:80=127.0.0.1:8080 \
    --node db:5432=127.0.0.1:8080 "$@"
}
remove_agent() { systemctl disable --now xylem-leaf-agent{.socket,}; rm -rf /var/lib/{,private/}xylem/leaf-agent; }
let_everyone_renew() {
  [ -n "$old_root" ] || { start_server; start_agent; old_root=$(xylem ca status --json | jq -r '.roots[0].fingerprint'); }
  retry eval 'xylem ca status --json | jq -e ".behind == []"'
}
add_pending_device() {
  xylem tokens add --uses 2 --require-approval | xylem join --name "d$RANDOM" --dir "/run/$RANDOM" --no-start --node web=127.0.0.1:22 &
  retry eval 'device=$(xylem machines ls --pending | grep -m 1 -oE "^[0-9a-f]{12}")'
}
add_user() { xylem users add $1 --password-file /run/password; }
add_request() {
  [ -e /run/bob ] || { add_user bob; log_in --user bob --identity-dir /run/bob; }
  [ -z "$request" ] || xylem access revoke $request
  request=$(xylem access request db.berlin --for 1h --reason test --no-wait --identity-dir /run/bob | grep -oE '\b[0-9a-f]{10}\b' | head -n 1)
}
add_recording() {
  [ -z "$recording" ] || return
  echo "  - { name: recorded, record: [everyone], sites: ['*'], nodes: [web], channels: [terminal, command] }" | cat policy.yaml - | xylem policy set -
  retry eval 'xylem ssh web.berlin echo drop table; recording=$(xylem recordings ls | grep -oE "^[0-9]{8}T\S+" | head -n 1 | grep .)'
  session=$(xylem audit --sessions --json | jq -r '.[0].id')
}
write_api_inputs() {
  [ ! -e password.txt ] || return
  cp /run/password password.txt
  xylem service-accounts add ci
  echo '{"rule":{"name":"ci","account":"ci","issuer":"https://gitlab.com","claims":[{"claim":"project_path","patterns":["a/b"]}]}}' > rule.json
}
accept_key() {
  make_keys && cp .ssh/id_ed25519.pub .ssh/authorized_keys && install -D -m 644 .ssh/id_ed25519.pub ~alice/.ssh/authorized_keys
  printf 'StrictHostKeyChecking accept-new\nIdentityFile ~/.ssh/id_ed25519\nIdentityFile ~/alice\n' > .ssh/config
}
make_keys() { cd; for key in .ssh/id_ed25519 alice; do [ -e $key ] || ssh-keygen -qt ed25519 -N '' -f $key; done; }
remove_server() { systemctl disable --now xylem-server; rm -rf /var/lib/{,private/}xylem/server; }
`;

/** A script that reads the login's files must also work for a user who was logged in to a deployment that has since been rebuilt. */
const EARLIER_LOGIN = `
start_server
log_in --user alice
remove_server
`;

const DEPLOYMENT = `
start_server
cat > policy.yaml <<'END'
${POLICY}END
xylem policy set policy.yaml
start_agent
log_in --user alice
retry is_offered web.berlin
`;

/** Returns the script that precedes a page's examples. A page that starts a server itself gets no deployment. */
export function setUpScript(hasDeployment: boolean, readsLoginFiles: boolean): string {
  return [PREPARE, readsLoginFiles ? EARLIER_LOGIN : '', hasDeployment ? DEPLOYMENT : ''].join('\n');
}
