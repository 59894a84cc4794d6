/**
 * Runs the Compose files in deploy/server and deploy/agent through restarts, an upgrade and a second join. The agent then
 * offers a Docker network, with an app from another Compose project, which is updated and outlives a restart of the engine.
 */
import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freeAddress } from '@xylem/testkit';
import { LONG_WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually, LONG_WAIT } from '@xylem/testkit/eventually';
import { parseDocument } from 'yaml';

interface ComposeTools {
  readonly root: string;
  /** A directory for the test's files. */
  readonly home: string;
  /** The engine's Unix socket. */
  readonly socket: string;
  /** Runs a program against an engine that has the image localhost/xylem. Returns its output, or throws if it fails. */
  readonly run: (command: string, args: readonly string[], limitMs?: number) => string;
  /** Leaves the containers running, as `live-restore` does. */
  readonly restartEngine: () => Promise<void>;
  readonly log: (text: string) => void;
}

const SERVER = 'xylem.example.com';
const APP = 'photos.example.com';
const WIKI = 'wiki.example.com';

function describeApp(answer: string): object {
  const entrypoint = ['/node', '-e', `http.createServer((_, response) => response.end('${answer}')).listen(80)`];
  const volumes = [`${process.execPath}:/node:ro`];
  return { image: 'localhost/xylem', entrypoint, volumes, expose: [80], stop_signal: 'SIGKILL' };
}

/** Joins both files into one project that contacts no image registry, CA or DNS server. Returns its `-f` options. */
function writeProject({ root, home }: ComposeTools, published: string): readonly string[] {
  const read = (name: string) => parseDocument(readFileSync(join(root, 'deploy', name, 'docker-compose.yml'), 'utf8'));
  const [server, agent] = [read('server'), read('agent')];
  server.addIn(['services', 'server', 'command'], '--acme-directory=https://127.0.0.1:1/');
  server.setIn(['services', 'server', 'ports'], [`${published}:443`]);
  server.setIn(['services', 'server', 'networks'], { default: { aliases: [SERVER, APP, WIKI] } });
  agent.setIn(['services', 'app'], describeApp('the app'));
  mkdirSync(home, { recursive: true });
  return Object.entries({ server, agent }).flatMap(([name, document]) => {
    document.deleteIn(['services', name, 'build']);
    document.setIn(['services', name, 'dns'], ['127.0.0.1']);
    writeFileSync(join(home, `${name}.yml`), String(document));
    return ['-f', join(home, `${name}.yml`)];
  });
}

/** Returns the options of a project with an app in the offered network, and one that only has the label. */
function writeWikiProject(home: string): readonly string[] {
  const services = {
    web: { ...describeApp('the wiki'), container_name: 'wiki', networks: ['default', 'xylem'] },
    outside: { ...describeApp('unreachable'), container_name: 'outside', labels: { 'xylem.expose': 'true' } },
  };
  writeFileSync(join(home, 'wiki.json'), JSON.stringify({ services, networks: { xylem: { external: true } } }));
  return ['-p', 'xylem-wiki', '-f', join(home, 'wiki.json')];
}

interface RunningProject {
  readonly compose: (...args: readonly string[]) => string;
  /** Runs a xylem command in the agent's container, and returns both of its outputs. */
  readonly inAgent: (line: string) => string;
  readonly addApp: (host: string, upstream: string) => () => string;
}

/** Polls like a sync client, and notes each status in the file $0, until that file is removed. */
const SYNC_CLIENT = `while [ -e "$0" ]; do
  curl -sk --noproxy '*' -m 30 -X PROPFIND -o /dev/null -w '%{http_code}\\n' "$@" | dd of="$0" oflag=append conv=nocreat,notrunc
  sleep 0.1
done`;

/** Checks that a sync client never gets a 404 while its app is away, and that the app returns by itself. */
async function checkAbsences(
  { home, run, log, restartEngine }: ComposeTools,
  { compose }: RunningProject,
  wiki: readonly string[],
): Promise<void> {
  const file = join(home, 'statuses');
  const read = (): string => readFileSync(file, 'utf8');
  // The engine's own proxy for published ports stops with the engine.
  const format = '--format={{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}';
  const server = run('docker', ['inspect', format, compose('ps', '-q', 'server').trim()]).trim();
  const request = ['-H', `@${join(home, WIKI)}`, '--connect-to', `::${server}:443`, `https://${WIKI}/`];
  const steps: Readonly<Record<string, () => unknown>> = {
    // The update comes second, because only an agent that has found the new socket can follow it.
    'a restart of the engine': restartEngine,
    'an update': () => run('docker-compose', [...wiki, 'up', '-d', '--force-recreate'], LONG_WAIT_MS),
    'a long stop': async () => {
      run('docker', ['stop', 'wiki']);
      await eventually(read, /503/, LONG_WAIT);
      run('docker', ['start', 'wiki']);
    },
  };
  writeFileSync(file, '');
  run('sh', ['-c', `(${SYNC_CLIENT}) >/dev/null 2>&1 &`, file, ...request]);
  try {
    for (const [what, step] of Object.entries(steps)) {
      await step();
      const { length } = read();
      await eventually(() => read().slice(length), /(?:200\n){5}/, LONG_WAIT);
      const statuses = [...new Set(read().trim().split('\n'))].join(' ');
      assert.match(statuses, /^(?:(?:200|50[234]) ?)+$/, what);
      log(`a sync client has seen ${statuses} during ${what}`);
      writeFileSync(file, '');
    }
  } finally {
    rmSync(file);
  }
}

async function checkOfferedNetwork(tools: ComposeTools, project: RunningProject): Promise<void> {
  const [{ home, run, log }, { compose, inAgent, addApp }] = [tools, project];
  const wiki = writeWikiProject(home);
  try {
    run('docker-compose', [...wiki, 'up', '-d'], LONG_WAIT_MS);
    const fetchWiki = addApp(WIKI, 'wiki.home:80');
    await eventually(fetchWiki, /^the wiki$/, LONG_WAIT);
    await eventually(() => compose('logs', 'agent'), /container outside.*add that network to the container/);
    log('an app in another project answers, and the log explains one outside the network');
    assert.match(inAgent('nodes add kept=wiki:80'), /^saved /);
    compose('up', '-d', '--force-recreate', 'agent');
    run('docker-compose', [...wiki, 'up', '-d', '--force-recreate'], LONG_WAIT_MS);
    await eventually(fetchWiki, /^the wiki$/, LONG_WAIT);
    assert.match(inAgent('nodes ls'), /photos\.home +80 +app:80.*kept\.home/s);
    await checkAbsences(tools, project, wiki);
    assert.doesNotMatch(inAgent('doctor'), /no container is offered/);
  } finally {
    run('docker-compose', [...wiki, 'down'], LONG_WAIT_MS);
  }
}

/** Builds an image that differs from the running one, as an upgrade does. */
function rebuildImage({ home, run }: ComposeTools): void {
  writeFileSync(join(home, 'Dockerfile'), `FROM localhost/xylem\nLABEL upgraded=${String(Date.now())}\n`);
  run('docker', ['build', '-q', '-t', 'localhost/xylem', home], LONG_WAIT_MS);
}

export async function checkSelfHosting(tools: ComposeTools): Promise<void> {
  const { root, home, socket, run, log } = tools;
  const published = await freeAddress();
  const project = ['-p', 'xylem-self-hosting', '--env-file', join(home, '.env'), ...writeProject(tools, published)];
  const compose = (...args: readonly string[]): string => run('docker-compose', [...project, ...args], LONG_WAIT_MS);
  const shell = (line: string): string => run('sh', ['-c', `${line} 2>&1`, 'sh', ...project]);
  const xylem = (line: string): string => compose('exec', '-T', 'server', 'xylem', ...line.split(' '));
  const up = (token: string, ...services: readonly string[]): void => {
    const settings = `SERVER_NAME=${SERVER} ACME_EMAIL=you@example.com XYLEM_JOIN_TOKEN=${token} DOCKER_SOCKET=${socket} DOCKER_GID=${statSync(socket).gid} `;
    writeFileSync(join(home, '.env'), settings.replaceAll(' ', '\n'));
    compose('up', '-d', ...services);
  };
  try {
    run('docker', ['network', 'create', 'xylem']);
    up('', 'server');
    await eventually(() => compose('logs', 'server'), /more machines/, LONG_WAIT);
    const withPassword = (line: string): string =>
      shell(`echo a long password here | docker-compose "$@" ${line} --password-file -`);
    const pin = /--pin \S+/.exec(withPassword('exec -T server xylem users add admin --replace'))?.[0];
    const token = xylem('tokens add --site home --ttl 1h').trim();
    up(token);
    /** Adds an app, and returns a function that requests its front page with a key. */
    const share = (host: string): void => {
      const key = /xylem_pk_\S+/.exec(xylem(`apps share ${host}`))?.[0] ?? '';
      writeFileSync(join(home, host), `Xylem-Key: ${key}`, { mode: 0o600 });
    };
    const addApp = (host: string, upstream: string): (() => string) => {
      xylem(`apps add ${host} ${upstream}`);
      share(host);
      const options = ['-H', `@${join(home, host)}`, '--connect-to', `::${published}`, `https://${host}/`];
      return () => run('sh', ['-c', 'curl -sk --noproxy "*" -m 5 "$@" || true', 'sh', ...options]);
    };
    const fetchApp = addApp(APP, 'photos.home:80');
    const inAgent = (line: string): string => shell(`docker-compose "$@" exec -T agent xylem ${line}`);
    const offerNetwork = (): void => {
      assert.match(inAgent('nodes add extra=app:80'), /^warning: this change lasts only until the container restarts/);
      project.push('-f', join(root, 'deploy', 'agent', 'network.yml'));
      up('');
    };
    const rejoin = (): void => {
      xylem('machines rm home/photos --yes');
      up(xylem('tokens add --site home --name photos').trim());
    };
    const steps: Readonly<Record<string, () => unknown>> = {
      'the first start': () => undefined,
      'a crash of both': () => [compose('kill'), compose('start')],
      'an upgrade with the spent token': () => [rebuildImage(tools), up(token)],
      'a start without a token': () => up(''),
      'a removal and a new token': rejoin,
      'a start with a refused token': () => up(token),
      'the offer of a Docker network': offerNetwork,
    };
    for (const [what, step] of Object.entries(steps)) {
      step();
      await eventually(fetchApp, /^the app$/, LONG_WAIT);
      log(`the shared app answers after ${what}`);
    }
    await checkOfferedNetwork(tools, { compose, inAgent, addApp });
    const inServer = 'docker-compose "$@" exec -T server xylem';
    assert.match(shell(`${inServer} backup --unencrypted - | ${inServer} restore --check -`), /valid backup/);
    const login = `exec -T server xylem login --identity-dir /tmp/login --root ${SERVER} --user admin ${pin}`;
    assert.match(withPassword(login), /logged in as admin/);
  } catch (error) {
    log(compose('logs', '--tail=20'));
    throw error;
  } finally {
    compose('down', '-v', '-t', '1');
    run('docker', ['network', 'rm', 'xylem']);
  }
}
