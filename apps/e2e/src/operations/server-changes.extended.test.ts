/** Tests under a real systemd that a mistake leaves a server running, and that commands name what they destroy. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { findSystemd257, runUnderSystemd, systemdSkipReason } from '@xylem/e2e-kit/systemd';

const PRELUDE = `
dir=/var/lib/xylem/server
pid() { systemctl show -P MainPID xylem-server; }
said() { for text; do grep -- "$text" /run/said; done; }
run() { xylem "$@" > /run/said 2>&1 || { cat /run/said; exit 1; }; cat /run/said; }
fails() { if xylem "$@" > /run/said 2>&1; then exit 1; fi; cat /run/said; }
refused() { before=$(pid); fails server "$@"; said 'was not restarted'; test $before = $(pid); }
umask 077
`;

const MISTAKES = `
fails server --address 127.0.0.1 --acme me@example.org --yes
echo short | fails server --user typo --address 127.0.0.1 --password-file - --yes
run server --user root
run policy get
said 'admins: ."root"'

install -d -m 755 /etc/xylem
echo https://127.0.0.1:1/hook > /etc/xylem/url
openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -keyout /etc/xylem/web.key -out /etc/xylem/web.pem
cp /etc/xylem/url /home/secret
touch $dir/empty
cat >> $dir/registry.yaml <<END
accessRequests: { webhook: { urlFile: /etc/xylem/url } }
backup: { dir: /srv/backups, passphraseFile: $dir/empty }
oidc: { issuer: 'https://127.0.0.1:1', clientId: xylem, clientSecretFile: /home/secret }
END
echo 'web: { cert: /etc/xylem/web.pem, key: /etc/xylem/web.key }' >> $dir/root-proxy.yaml
refused
said 'urlFile.*xylem-server-registry cannot read' 'passphraseFile.*empty' 'clientSecretFile.*sandbox'
said 'web.cert.*xylem-server-proxy cannot read' 'cannot write /srv/backups'
mv /etc/xylem/url $dir
mv /etc/xylem/web.* $dir/p1
sed -i "/^backup/d; /^oidc/d; s,/etc/xylem,$dir," $dir/registry.yaml
sed -i "s,/etc/xylem,$dir/p1,g" $dir/root-proxy.yaml
run server

systemd-socket-activate -l 8443 true &
refused --port 8443
said 'cannot listen on .*8443'
kill $!
if grep 8443 $dir/*.yaml; then exit 1; fi

# Only the registry finds out that this is not a URL. A killed command has also left the directory to root.
cp $dir/registry.yaml /run/good
echo nonsense > $dir/typo
sed -i s,$dir/url,$dir/typo, $dir/registry.yaml
chown root $dir
fails server --port 443
said 'the previous configuration is running again' 'your changes are kept in'
cmp /run/good $dir/registry.yaml
grep typo $dir/registry.yaml.rejected-*
if grep NET_BIND /etc/systemd/system/xylem-server.service; then exit 1; fi
run users ls
`;

/** Unlike systemd 252, release 257 keeps its count of starts through a reload. */
const START_LIMIT = `
mkdir /etc/systemd/system/xylem-server.service.d
cat > /etc/systemd/system/xylem-server.service.d/fault.conf <<END
[Unit]
StartLimitIntervalSec=1h
StartLimitBurst=1
[Service]
ExecStartPre=sh -c '! grep -q :8443 registry.yaml'
END
run server --user root --address 127.0.0.1 --yes
fails server --port 8443
said 'the previous configuration is running again'
run server --port 8444
`;

const DESTRUCTION = `
echo 'a long password' > /run/password
run server --user sam --address 127.0.0.1 --password-file /run/password --yes
login=$(grep -o 'xylem login .*' /run/said)
admin() { run "$@" --admin-dir $dir/admin; }
publish() { $login --password-file /run/password; run publish hooks.test:web.berlin:80 --key github; }
lost='this removed from sam: the publication at hooks.test (keys and share links: github)'
xylem tokens add --site berlin | xylem join --node web=127.0.0.1:80 --yes
xylem policy get | sed s/20000-20099/hooks.test/ > /run/policy
admin policy set /run/policy
publish
for reset in 'reset-mfa sam' 'reset sam' {'set sam','add sam --replace'}' --password-file /run/password'; do
  admin users $reset --keep-publications
  if said publication; then exit 1; fi
done
admin users set sam --password-file /run/password
said 'all logins of sam have ended'
if said publication; then exit 1; fi
admin users reset-mfa sam
said "$lost"
for command in 'identities revoke user/sam' 'users disable sam'; do
  publish
  admin $command
  said "$lost"
done

setpriv --reuid=nobody env HOME=/nonexistent xylem uninstall --purge --yes 2>&1 | tee /run/said
said 'requires root'
fails uninstall
said 'the logins and settings in .*/.config/xylem.*xylem logout'
fails uninstall --purge
said 'the CA key'
mkdir /srv/mine
cp $dir/registry.yaml /srv/mine
run uninstall --purge --dir /srv/mine --yes
test -s /srv/mine/registry.yaml
run uninstall --purge --yes
test -z "$(find /var/lib/xylem /var/lib/private/xylem -mindepth 1)"
test ! -e ~/.config/xylem
`;

for (const [name, script, installTree] of [
  ['a server refuses files and ports that it cannot use, and returns from a failed restart', MISTAKES],
  ["systemd's start limit prevents neither a rollback nor the next change", START_LIMIT, findSystemd257],
  ['resets name or keep publications, and uninstall --purge deletes the data and logins', DESTRUCTION],
] as const) {
  test(name, { skip: systemdSkipReason() }, async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'xylem-server-changes-'));
    t.after(() => rmSync(directory, { recursive: true, force: true }));
    const log = await runUnderSystemd(directory, `${PRELUDE}${script}echo finished`, await installTree?.());
    assert.ok(log.endsWith('\nfinished\n'), log.slice(-4_000));
  });
}
