/** The paths through `xylem up`. Each login has a background client of its own, in which it is the default profile. */
import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { startStandInNameHelper } from '@xylem/e2e-kit/stand-in-names';
import type { StandInNameHelper } from '@xylem/e2e-kit/stand-in-names';
import type { Attempt } from '../../oracle/steps.ts';
import { PATHS } from '../../oracle/world.ts';
import { greetOn } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import type { Session } from '../people.ts';
import { forgetCertificates, runSsh } from './cli.ts';
import { greetOnSshChannel } from './ssh-channels.ts';

interface Background {
  readonly home: string;
  readonly names: StandInNameHelper;
}

const clients = new WeakMap<Session, Promise<Background>>();

function backgroundOf(deployment: ModelDeployment, { as = '' }: Attempt): Promise<Background> {
  const session = deployment.people.session(as);
  return clients.getOrInsertComputed(session, () => start(deployment, session));
}

async function start({ programs, nodes, root }: ModelDeployment, session: Session): Promise<Background> {
  const home = `${session.directory}-up`;
  const forwards = PATHS['up-forward'].targets.map((each) => ({
    local: join(home, each),
    target: nodes.locate(each).text,
  }));
  mkdirSync(join(home, 'xylem'), { recursive: true });
  writeFileSync(join(home, 'xylem', 'client.yaml'), JSON.stringify({ root: [root], identityDir: session.directory }));
  writeFileSync(join(home, 'xylem', 'forwards.json'), JSON.stringify(forwards));
  const names = await startStandInNameHelper(join(home, 'names'));
  // The client stays in the program's process group, and its log becomes the transcript.
  const args = ['-c', 'exec xylem up --foreground --wait 0 2>&1'];
  const program = programs.start('sh', args, { ...names.env, XDG_CONFIG_HOME: home });
  void program.exited.then(() => names.close());
  session.listeners.set('up', { program, port: 0 });
  if ((await program.transcript.find(/is running/)) === undefined) throw new Error(program.transcript.text);
  return { home, names };
}

export async function dialByName(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const [{ names }, { name, port }] = [
    await backgroundOf(deployment, attempt),
    deployment.nodes.locate(attempt.target),
  ];
  return greetOn(await names.dial(`${name}.xylem.internal`, port));
}

export async function useSavedForward(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  return greetOn(connect({ path: join((await backgroundOf(deployment, attempt)).home, attempt.target) }));
}

export async function plainSshThroughResident(
  deployment: ModelDeployment,
  attempt: Attempt,
  userId: number,
): Promise<Observation> {
  const [{ programs, people, nodes }, { home }] = [deployment, await backgroundOf(deployment, attempt)];
  const config = join(home, 'xylem', 'ssh-client', 'config');
  const env = { XDG_CONFIG_HOME: home };
  if (!existsSync(config))
    await programs.start(programs.xylem, ['ssh-config', '--install'], { ...env, HOME: home }).exited;
  const { name, port } = nodes.locate(attempt.target);
  forgetCertificates(people.session(attempt.as ?? ''));
  const args = ['-F', config, '-T', '-oBatchMode=yes', '-p', String(port), `${attempt.account}@${name}.xylem.internal`];
  return greetOnSshChannel(programs.start('ssh', args, env), 'command', userId);
}

export async function sshThroughBackground(
  deployment: ModelDeployment,
  attempt: Attempt,
  userId: number,
): Promise<Observation> {
  return runSsh(deployment, attempt, userId, { XDG_CONFIG_HOME: (await backgroundOf(deployment, attempt)).home });
}
