/** The paths that start at the CLI. Commands that listen on a local port keep running for their login. */
import { copyFileSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { requestSshCertificate } from '@xylem/api';
import type { Attempt, Checks } from '../../oracle/steps.ts';
import { channelOf, dialledFor, otherSshPort } from '../../oracle/world.ts';
import { ALLOWED, Transcript, awaitGreeting, greetOn, greetOverHttp, refused } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { LOOPBACK, WEB_ADDRESS } from '../nodes.ts';
import type { Session } from '../people.ts';
import type { Programs } from '../programs.ts';
import { SFTP, forwardedAddress, greetOnSshChannel } from './ssh-channels.ts';
import { openFlow } from './udp.ts';

const SSH_OPTIONS = ['-o', 'BatchMode=yes'];

/** Uses the local port of `xylem forward` or `xylem proxy`, which is started unless it is running. */
export async function withListener(
  { programs, people }: ModelDeployment,
  { as = '' }: Attempt,
  args: readonly string[],
  use: (port: number) => Promise<Observation>,
): Promise<Observation> {
  const { listeners, flags } = people.session(as);
  const running = listeners.get(args.join(' '));
  if (running !== undefined && running.program.transcript.ending === undefined) return use(running.port);
  const program = programs.start(programs.xylem, [...args, '--local-users', 'any', '--json', ...flags]);
  const [, port] = (await program.transcript.find(/127\.0\.0\.1:(\d+)\D/)) ?? [];
  if (port === undefined) return refused(program.transcript.ending ?? '');
  listeners.set(args.join(' '), { program, port: Number(port) });
  return use(Number(port));
}

export function forwardTcp(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const args = ['forward', deployment.nodes.locate(attempt.target, attempt.isRespelled).text];
  return withListener(deployment, attempt, args, (port) => greetOn(connect(port, LOOPBACK)));
}

export function forwardUdp(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  return withListener(
    deployment,
    attempt,
    ['forward', deployment.nodes.locate(attempt.target, attempt.isRespelled).text],
    openFlow,
  );
}

export function proxySocks(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const { name, port } = deployment.nodes.locate(attempt.target, attempt.isRespelled);
  return withListener(deployment, attempt, ['proxy', '--port', '0'], async (local) => {
    const socket = connect(local, LOOPBACK);
    const transcript = Transcript.of(socket);
    socket.write(Buffer.of(5, 1, 0));
    await transcript.find(/^\x05\x00/);
    socket.write(Buffer.concat([Buffer.of(5, 1, 0, 3, name.length), Buffer.from(name), Buffer.of(port >> 8, port)]));
    return awaitGreeting({ transcript, write: (text) => void socket.write(text), close: () => void socket.destroy() });
  });
}

export function proxyHttp(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const host = deployment.nodes.locate(attempt.target, attempt.isRespelled).text;
  // The proxy reuses its connection for further plain requests, and an upgrade always gets a new one.
  const request = { url: `http://${host}/`, host, isKept: true };
  return withListener(deployment, attempt, ['proxy', '--port', '0'], (port) =>
    greetOverHttp(connect(port, LOOPBACK), request),
  );
}

export function runConnect({ programs, people, nodes }: ModelDeployment, { as = '', target, isRespelled }: Attempt) {
  const { flags, besideFullLogin } = people.session(as);
  const args = [
    'connect',
    nodes.locate(target, isRespelled).text,
    ...(besideFullLogin ? ['--profile=default'] : flags),
  ];
  return awaitGreeting(programs.start(programs.xylem, args, besideFullLogin));
}

export async function runPing(
  { programs, people, nodes }: ModelDeployment,
  { as = '', target, isRespelled }: Attempt,
): Promise<Observation> {
  const args = ['ping', '-c', '1', nodes.locate(target, isRespelled).text, ...people.session(as).flags];
  const { transcript } = programs.start(programs.xylem, args);
  return (await transcript.find(/^slowest leg/m)) === undefined ? refused(transcript.ending ?? '') : ALLOWED;
}

/** Deletes the saved certificates, each of which may stay valid for five minutes after its account is withdrawn. */
export function forgetCertificates({ directory }: Session): void {
  rmSync(join(directory, 'ssh'), { recursive: true, force: true });
}

/** @param env Selects the login in place of its flags. */
export function runSsh(
  { programs, people, nodes }: ModelDeployment,
  attempt: Attempt,
  userId: number,
  env = people.session(attempt.as ?? '').besideFullLogin,
) {
  const { as = '', target, account } = attempt;
  const channel = channelOf(attempt) ?? 'command';
  const [session, { name, port }] = [
    people.session(as),
    nodes.locate(dialledFor(target, channel), attempt.isRespelled),
  ];
  forgetCertificates(session);
  // A full name asks for the profile, which holds the full login.
  const destination = `${account}@${name}${session.besideFullLogin ? '.xylem.internal' : ''}`;
  const words = {
    terminal: ['-tt', destination],
    command: ['-T', destination],
    files: ['-s', destination, SFTP],
    forward: ['-W', forwardedAddress(nodes, target).join(':'), destination],
  }[channel];
  const args = [...(env ? [] : session.flags), 'ssh', ...SSH_OPTIONS, '-p', String(port), ...words];
  return greetOnSshChannel(programs.start(programs.xylem, args, env), channel, userId);
}

/** Runs `xylem ssh` to the node's other SSH server, and then plain ssh to the target with every saved certificate. */
export async function reuseCertificates(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const { programs, people, nodes } = deployment;
  const first = await runSsh(deployment, { ...attempt, target: otherSshPort(attempt.target) }, 0);
  if (first.kind !== 'allowed') throw new Error(`xylem ssh to the other port failed: ${JSON.stringify(first)}`);
  first.channel?.close();
  const [{ directory, flags }, { name, port, text }] = [
    people.session(attempt.as ?? ''),
    nodes.locate(attempt.target, attempt.isRespelled),
  ];
  const route = ['-o', `ProxyCommand=${[programs.xylem, 'connect', text, ...flags].join(' ')}`];
  return runPlainSsh(programs, directory, [...route, '-p', String(port), `${attempt.account}@${name}`]);
}

/** Collects what `xylem ssh` saves and what a registry issues on request, and runs plain ssh straight to the server. */
export async function presentCertificates(
  deployment: ModelDeployment,
  check: Checks['certificate'],
): Promise<Observation> {
  const { programs, people, nodes } = deployment;
  const { login, target, server, account } = check;
  const { directory } = people.session(login);
  const first = await runSsh(deployment, { open: 'ssh', as: login, target, account }, 0);
  if (first.kind === 'allowed') first.channel?.close();
  mkdirSync(join(directory, 'ssh'), { recursive: true });
  const issued = await requestSshCertificate(directory, nodes.locate(target).text).catch(() => undefined);
  for (const [index, certificate] of [issued?.certificate, issued?.portBound?.certificate].entries()) {
    if (!certificate) continue;
    copyFileSync(join(directory, 'key.pem'), join(directory, 'ssh', `issued-${index}`));
    writeFileSync(join(directory, 'ssh', `issued-${index}-cert.pub`), `${certificate}\n`);
  }
  const seen = await runPlainSsh(programs, directory, [
    '-p',
    String(nodes.realPort(server)),
    `${account}@${WEB_ADDRESS}`,
  ]);
  if (seen.kind === 'allowed') seen.channel?.close();
  return seen.kind === 'allowed' ? ALLOWED : seen;
}

/** Runs ssh with every certificate in a login's directory. */
function runPlainSsh(programs: Programs, directory: string, words: readonly string[]): Promise<Observation> {
  const certificates = readdirSync(join(directory, 'ssh')).filter((file) => file.endsWith('-cert.pub'));
  const options = [
    `IdentityFile=${join(directory, 'key.pem')}`,
    ...certificates.map((file) => `IdentityFile=${join(directory, 'ssh', file.replace('-cert.pub', ''))}`),
    'StrictHostKeyChecking=no',
    'UserKnownHostsFile=/dev/null',
  ].flatMap((option) => ['-o', option]);
  return awaitGreeting(programs.start('ssh', ['-F', 'none', '-T', ...SSH_OPTIONS, ...options, ...words]));
}
