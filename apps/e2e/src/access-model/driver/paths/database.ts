/** The paths to PostgreSQL. Each session greets with the server's own view of its user, database and roles. */
import { connect } from 'node:net';
import { readDelegation } from '@xylem/api';
import type { Attempt } from '../../oracle/steps.ts';
import { databaseOf } from '../../oracle/world.ts';
import { Transcript, awaitGreeting } from '../channel.ts';
import type { Observation } from '../channel.ts';
import type { ModelDeployment } from '../deployment.ts';
import { LOOPBACK } from '../nodes.ts';
import { PARAMETER_MARK, STATEMENT_MARK } from '../recordings.ts';
import { withListener } from './cli.ts';

const READY_FOR_QUERY = /Z\x00\x00\x00\x05I/;

/** Each writer leaves a table with a foreign key behind. There is no greeting on the account of another delegate or its user. */
function greet({ people }: Pick<ModelDeployment, 'people'>, attempt: Attempt): string {
  const id = readDelegation(people.session(attempt.as ?? '').directory)?.delegation.id ?? '';
  const holder = "shobj_description(session_user::text::regrole, 'pg_authid')::json #>> '{delegate,id}'";
  return `call leave_table(); select concat_ws(' ', 'hello', split_part(session_user, '_', 1), current_database(),
  string_agg(rolname, ',' order by rolname), 'as', split_part(current_user, '_', 1)) || ';' as ${STATEMENT_MARK}
  from pg_roles where rolname in ('reader', 'writer') and pg_has_role(session_user, oid, 'usage')
  having coalesce(${holder}, '') = '${id}';\n`;
}

function echoStatement(text: string | Buffer): string {
  return `select '${text.toString().trim()}';\n`;
}

/** Runs psql through `xylem db connect`. */
export function runPsql({ programs, people, nodes }: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const { flags } = people.session(attempt.as ?? '');
  const args = [
    'db',
    'connect',
    nodes.locate(attempt.target, attempt.isRespelled).name,
    databaseOf(attempt),
    ...flags,
    '--',
    '-XAtq',
  ];
  // A command that is killed leaves its socket's directory behind.
  const psql = programs.start(programs.xylem, args, { TMPDIR: nodes.directory });
  psql.write(greet({ people }, attempt));
  return awaitGreeting({ ...psql, write: (text) => psql.write(echoStatement(text)) });
}

/** Speaks the protocol through `xylem forward`, because psql before version 16 cannot bind a parameter. */
export function queryThroughForward(deployment: ModelDeployment, attempt: Attempt): Promise<Observation> {
  const [user] = (attempt.as ?? '').split('/');
  return withListener(
    deployment,
    attempt,
    ['forward', deployment.nodes.locate(attempt.target, attempt.isRespelled).text],
    async (port) => {
      const socket = connect(port, LOOPBACK);
      const transcript = Transcript.of(socket);
      const send = (type: string, body: string): void => {
        const message = Buffer.from(`${type}\0\0\0\0${body}`, 'latin1');
        message.writeUInt32BE(message.length - type.length, type.length);
        socket.write(message);
      };
      send('', `\0\x03\0\0user\0${user}\0database\0${databaseOf(attempt)}\0\0`);
      if ((await transcript.find(READY_FOR_QUERY)) !== undefined) {
        send('P', '\0select $1::text\0\0\0');
        send('B', `\0\0\0\0\0\x01\0\0\0${String.fromCharCode(PARAMETER_MARK.length)}${PARAMETER_MARK}\0\0`);
        send('E', '\0\0\0\0\0');
        send('S', '');
        send('Q', `${greet(deployment, attempt)}\0`);
      }
      const write = (text: string | Buffer): void => send('Q', `${echoStatement(text)}\0`);
      return awaitGreeting({ transcript, write, close: () => void socket.destroy() });
    },
  );
}
