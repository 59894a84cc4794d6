/** Opens a connection on each access path. */
import { once } from 'node:events';
import { connect } from 'node:net';
import type { Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import { connect as startTls } from 'node:tls';
import { browserLoginOf, userNameOf } from '../oracle/state.ts';
import { OWN_HOST } from '../oracle/steps.ts';
import type { Attempt } from '../oracle/steps.ts';
import type { Path, Place } from '../oracle/world.ts';
import { HOME_ADDRESS, greetOn } from './channel.ts';
import type { Observation } from './channel.ts';
import type { ModelDeployment } from './deployment.ts';
import { LOOPBACK, WHERE } from './nodes.ts';
import { plainSshThroughResident, dialByName, sshThroughBackground, useSavedForward } from './paths/background.ts';
import * as cli from './paths/cli.ts';
import { queryThroughForward, runPsql } from './paths/database.ts';
import { openFiles } from './paths/files.ts';
import { gatewayJump, gatewayKey, gatewayLogin } from './paths/gateway.ts';
import { callKubernetes, execInPod } from './paths/kubectl.ts';
import { openSignIn } from './paths/openid.ts';
import { openStandby } from './paths/standby.ts';
import { openTerminal, reattachTerminal, watchTerminal } from './paths/terminals.ts';
import { openFlow } from './paths/udp.ts';
import { visitHost } from './paths/web.ts';
import { APP_HOSTS } from './policy-text.ts';
import { visitShare } from './shares.ts';
import { CERTIFICATE_KEY, PATH_KEY } from '../oracle/world.ts';

/** `userId` is the oracle's ID of the user, with which a shell marks its recording. */
type Opener = (deployment: ModelDeployment, attempt: Attempt, userId: number) => Promise<Observation>;

export const OPENERS: Readonly<Record<Path, Opener>> = {
  'forward-tcp': cli.forwardTcp,
  'forward-udp': cli.forwardUdp,
  'proxy-socks': cli.proxySocks,
  'proxy-http': cli.proxyHttp,
  connect: cli.runConnect,
  ping: cli.runPing,
  'up-name': dialByName,
  'up-forward': useSavedForward,
  'resident-ssh': plainSshThroughResident,
  'up-ssh': sshThroughBackground,
  ssh: cli.runSsh,
  'ssh-local': cli.runSsh,
  'ssh-other-port': cli.reuseCertificates,
  kubectl: callKubernetes,
  'kubectl-exec': execInPod,
  'db-connect': runPsql,
  'db-forward': queryThroughForward,
  standby: openStandby,
  'gateway-shell': gatewayLogin,
  'gateway-key': gatewayKey,
  'gateway-jump': gatewayJump,
  'gateway-local': gatewayLogin,
  terminal: openTerminal,
  'terminal-reattach': reattachTerminal,
  'terminal-watch': watchTerminal,
  files: openFiles,
  'web-app': openWebAppWith('Proxy-Authorization'),
  'web-app-ingress': openWebAppWith('Xylem-Authorization'),
  'web-app-wildcard': openRouted,
  'web-app-route': openRouted,
  share: visitShare,
  'share-key': visitShare,
  'share-public': visitShare,
  openid: openSignIn,
  'http-connect': (deployment, { as = '', target, isRespelled }) =>
    deployment.connectThroughProxy(
      deployment.nodes.locate(target, isRespelled).text,
      deployment.people.session(as).token,
    ),
  'published-tcp': ({ places }, attempt) => greetOn(connectFrom(attempt, places['published-tcp'])),
  'published-udp': ({ places }, { isFromHome }) =>
    openFlow(Number.parseInt(places['published-udp'], 10), isFromHome && HOME_ADDRESS),
  'published-host': visit('published-host'),
  'published-app': visit('published-app'),
  'published-passthrough': async (deployment, { isFromHome }) => {
    const hello = await createClientHello(deployment.places['published-passthrough']);
    return greetOn(deployment.connectToApp(isFromHome ? HOME_ADDRESS : LOOPBACK), hello);
  },
};

function connectFrom({ isFromHome }: Attempt, port: string | undefined): Socket {
  return connect({ host: LOOPBACK, port: Number(port), localAddress: isFromHome ? HOME_ADDRESS : LOOPBACK });
}

/** Visits a name at the root proxy's port, and replaces that host in the app's greeting, as the oracle knows no ports. */
async function atOwnHost(
  { root }: ModelDeployment,
  name: string,
  open: (host: string) => Promise<Observation>,
): Promise<Observation> {
  const host = `${name}:${root.split(':')[1]}`;
  const seen = await open(host);
  return seen.kind === 'allowed' ? { ...seen, detail: seen.detail?.replace(host, OWN_HOST) } : seen;
}

function visit(place: Place): Opener {
  return (deployment, { as, keep, outsidePrefix, isFromHome, isRespelled }) => {
    const name = deployment.places[place];
    const key = deployment.publicationKeys.get(`${place} ${as}`);
    const tls = key === undefined ? {} : { pfx: Buffer.from(key, 'base64'), passphrase: CERTIFICATE_KEY };
    return atOwnHost(deployment, name, (host) =>
      visitHost(deployment, {
        host: isRespelled ? `${name.toUpperCase()}.:1` : host,
        url: outsidePrefix === 'url' ? `/${PATH_KEY}s` : `/${PATH_KEY}/push`,
        ...(outsidePrefix === 'destination' && { destination: `https://${host}/${PATH_KEY}s` }),
        ...(as === CERTIFICATE_KEY ? { tls } : as && { authorization: `Xylem-Key: ${key ?? 'unknown'}` }),
        ...(isFromHome ? { localAddress: HOME_ADDRESS } : { forwardedFor: HOME_ADDRESS }),
        isKept: keep !== undefined,
      }),
    );
  };
}

/** The echo server greets whatever it receives. A root proxy that ends TLS itself refuses the unknown protocol. */
async function createClientHello(servername: string): Promise<Buffer> {
  const [near, far] = duplexPair();
  const client = startTls({ socket: near, servername, ALPNProtocols: ['echo'] }).on('error', () => undefined);
  const [hello] = (await once(far, 'data')) as [Buffer];
  client.destroy();
  return hello;
}

function openRouted(deployment: ModelDeployment, { as = '', label, url = '/', keep }: Attempt): Promise<Observation> {
  const name = label === undefined ? APP_HOSTS.routed : APP_HOSTS.wildcard.replace('*', label);
  const authorization = `Proxy-Authorization: Bearer ${deployment.people.session(as).token}`;
  return atOwnHost(deployment, name, (host) =>
    visitHost(deployment, { host, url: `${url}?${WHERE}`, authorization, isKept: keep !== undefined }),
  );
}

function openWebAppWith(header: string): Opener {
  return (deployment, { as = '', keep, isSecondApp }, userId) =>
    atOwnHost(deployment, APP_HOSTS[isSecondApp ? 'second' : 'first'], (host) => {
      const isKept = keep !== undefined;
      if (as === browserLoginOf(userNameOf(as)))
        return deployment.browser.visit(host, `${userNameOf(as)}-${userId}`, isKept);
      const authorization = `${header}: Bearer ${deployment.people.session(as).token}`;
      return visitHost(deployment, { host, authorization, isKept });
    });
}
