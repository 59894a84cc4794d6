/** Signs in to the first app as a browser does, and keeps presenting the same cookie. */
import { ALLOWED, Transcript } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { APP_HOSTS } from '../policy-text.ts';
import { connectToHost, visitHost } from './web.ts';

const cookies = new WeakMap<object, string>();

export async function presentAppCookie(deployment: ModelDeployment, login: string): Promise<Observation> {
  const session = deployment.people.session(login);
  const cookie = cookies.get(session) ?? (await signIn(deployment, session.token));
  if (cookie !== undefined) cookies.set(session, cookie);
  const seen = await visitHost(deployment, {
    host: APP_HOSTS.first,
    authorization: `Cookie: ${cookie}`,
    isKept: false,
  });
  if (seen.kind !== 'allowed') return seen;
  seen.channel?.close();
  return ALLOWED;
}

async function signIn(deployment: ModelDeployment, token: string): Promise<string | undefined> {
  const { text } = await deployment.fetch('/api/app', token, { host: APP_HOSTS.first });
  const form = `pass=${/"pass":"([^"]*)"/.exec(text)?.[1]}`;
  const origin = `${deployment.siteProxy === undefined ? 'http' : 'https'}://${deployment.root}`;
  const head = `Host: ${APP_HOSTS.first}\r\nOrigin: ${origin}\r\nContent-Length: ${form.length}`;
  const socket = connectToHost(deployment, { host: APP_HOSTS.first }, 'http/1.1');
  const transcript = Transcript.of(socket);
  socket.write(`POST /.xylem/enter HTTP/1.1\r\n${head}\r\nConnection: close\r\n\r\n${form}`);
  return (await transcript.find(/^set-cookie: ([^;]*);/im).finally(() => socket.destroy()))?.[1];
}
