/** Visits an app or a published host over both versions of HTTP, which must have the same outcome. */
import { connect } from 'node:http2';
import type { Socket } from 'node:net';
import { connect as startTls } from 'node:tls';
import { Transcript, awaitGreeting, greetOverHttp } from '../channel.ts';
import type { HttpVisit, Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';

/** Uses TLS only for a client certificate or a site proxy, which passes plain HTTP to the server. */
export function connectToHost(
  deployment: ModelDeployment,
  { host, localAddress, tls, isAtServer }: Pick<HttpVisit, 'host' | 'localAddress' | 'tls' | 'isAtServer'>,
  protocol: string,
): Socket {
  if (isAtServer) return deployment.connectToRoot();
  const socket = deployment.connectToApp(localAddress);
  if ((tls ?? deployment.siteProxy) === undefined) return socket;
  const servername = host.toLowerCase().replace(/\.?:\d+$/, '');
  return startTls({ socket, servername, ALPNProtocols: [protocol], rejectUnauthorized: false, ...tls });
}

export async function visitHost(deployment: ModelDeployment, visit: HttpVisit): Promise<Observation> {
  const seen: Observation[] = [];
  const close = (): void => seen.forEach((each) => each.kind === 'allowed' && each.channel?.close());
  const open = (protocol: string): Socket => connectToHost(deployment, visit, protocol);
  try {
    // The second request may reuse the connection that the first one has left in the pool.
    seen.push(await greetOverHttp2(open('h2'), visit));
    const http1 = await greetOverHttp(open('http/1.1'), visit);
    seen.push(http1);
    agreed(seen.map((each) => (each.kind === 'allowed' ? `allowed (${each.detail})` : each.kind)));
    if (http1.kind !== 'allowed') return http1;
    const isOpen = async (): Promise<boolean> =>
      visit.isKept &&
      agreed(await Promise.all(seen.map(async (each) => each.kind === 'allowed' && each.channel?.isOpen()))) === true;
    return { ...http1, channel: { isOpen, close } };
  } catch (error) {
    close();
    throw error;
  }
}

function agreed<Value>([http2, http1]: readonly Value[]): Value | undefined {
  if (http2 !== http1) throw new Error(`${String(http2)} over HTTP/2, but ${String(http1)} over HTTP/1.1`);
  return http1;
}

/** HTTP/2 has no upgrades, so a connection that is kept is a PUT request whose body the node echoes. */
function greetOverHttp2(
  socket: Socket,
  { url = '/', host, authorization, forwardedFor, destination, isKept }: HttpVisit,
): Promise<Observation> {
  const session = connect(`http://${host}`, { createConnection: () => socket }).on('error', () => undefined);
  const [name, value] = authorization?.split(': ') ?? [];
  const stream = session.request({
    ':method': isKept ? 'PUT' : 'GET',
    ':authority': host,
    ':path': url,
    ...(forwardedFor && { 'x-forwarded-for': forwardedFor }),
    ...(destination && { destination }),
    ...(name && { [name]: value }),
  });
  const write = (text: string | Buffer): void => void stream.write(text);
  return awaitGreeting({ transcript: Transcript.of(stream), write, close: () => session.destroy() });
}
