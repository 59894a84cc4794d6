/** Tries everything that deploy/user/welcome.sh prints, and the manual's command that adds a user. */
import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';

interface WelcomeTools {
  /** The output of the documented commands that start the deployment. */
  readonly welcome: string;
  readonly addUser: string;
  readonly shell: (line: string) => string;
  /** Runs curl where a browser would run. */
  readonly curl: (args: readonly string[]) => string;
  readonly log: (text: string) => void;
}

const PROTOBUF = 'Content-Type: application/octet-stream';
const PASSWORD = 'a password for the compose check';

export function checkWelcome({ welcome, addUser, shell, curl, log }: WelcomeTools): void {
  const lines = stripVTControlCharacters(welcome).split(/[\r\n]+/);
  const printed = (pattern: RegExp): string =>
    lines.find((line) => pattern.test(line))?.trim() ?? assert.fail(`welcome does not print ${pattern}:\n${welcome}`);
  const { origin, hash } = new URL(printed(/#link=/));
  const fetch = (path: string, ...args: readonly string[]): string =>
    curl(['-sSk', '--fail-with-body', '-H', `Origin: ${origin}`, ...args, `${origin}${path}`]);
  /** Signs in as the web UI does, and returns the user's session and nodes. */
  const signIn = (path: string, credentials: object): string => {
    const response = fetch(path, '-i', '--json', JSON.stringify(credentials));
    const [, cookie = ''] = /^set-cookie: ([^;]+)/im.exec(response) ?? [];
    const [, proxy = ''] = /"proxy":"(\w+)"/.exec(response) ?? [];
    const session = fetch(`/at/${proxy}/api/session`, '-b', cookie);
    return (
      session +
      fetch(`/at/${proxy}/rpc/xylem.access.v1.AccessService/ListNodes`, '-b', cookie, '-H', PROTOBUF, '-d', '')
    );
  };

  assert.match(fetch('/'), /<html/);
  const link = hash.replace('#link=', '');
  assert.match(signIn(`/at/${link.split('.')[0]}/api/sign-in`, { link }), /"demo".*berlin/s);
  log('the sign-in link works');

  shell(`echo '${PASSWORD}' | ${addUser.trim().replace('exec', 'exec -T')} --password-file -`);
  assert.match(signIn('/api/sign-in', { user: 'alice', password: PASSWORD }), /"alice".*berlin/s);
  log('a new user signs in and sees a site');

  assert.match(shell(printed(/grpcurl .*ListNodes/)), /"leaf": "tokyo"/);
  const frames = [...shell(printed(/grpcurl .*Dial/)).matchAll(/"data": "(.*)"/g)];
  assert.match(frames.map(([, data = '']) => atob(data)).join(''), /Hello from berlin-web/);
  log('grpcurl lists the nodes and fetches a page');

  // Each of these runs until it is stopped.
  const watch = (line: string): string =>
    shell(`timeout 10 ${line.replace(/ (run|exec) /, ' $1 -T ')} </dev/null || true`);
  assert.match(watch(printed(/grpcurl .*WatchMembership/)), /"id": "p3"[^]*"leaf": "tokyo"/);
  assert.match(watch(`${printed(/etcdctl watch/)} --rev 1`), /claims\/tokyo\/p3/);
  log('grpcurl and etcdctl show the members and the claims');

  const listProxies = (): readonly string[] => shell('docker-compose ps -q p1 p2 p3').trim().split('\n');
  const before = listProxies();
  // The rotation starts once the shell has answered, and the shell gets its last command after the rotation.
  const session = shell(`out=$(mktemp); trap 'rm "$out"' EXIT
    { echo 'echo opened'; timeout 60 sh -c 'until grep -q ^opened "$0"; do sleep 1; done' "$out"
      { ${printed(/^ +for p in/)}; } </dev/null >&2; echo 'echo still on $(hostname); exit'; } | ${printed(/ssh web\.berlin/)} >"$out"
    cat "$out"`);
  assert.match(session, /still on berlin-web/);
  assert.equal(new Set([...before, ...listProxies()]).size, 6);
  log('a shell stays open during the rotation');

  assert.match(curl(['-sS', `${printed(/:16686/)}/spans`]), /xylem\.dial/);
}
