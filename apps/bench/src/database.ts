import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { childEnvironment, Rig, USER } from '@xylem/harness';
import { startPostgresServer } from '@xylem/testkit';
import type { PostgresServer } from '@xylem/testkit';
import { parseFigure, PGBENCH_LOAD } from './pgbench.ts';
import { freePort, retryUntilReady, xylemVersion } from './run.ts';
import type { BenchRun } from './run.ts';
import { userCommand } from './sealing.ts';

const TABLE = 'Database nodes: pgbench -S -c 20';
const LOGINS_PER_ROUND = 20;
const POLICY = `rules:
  - { name: plain, allow: [${USER}], sites: [paris], nodes: [plain] }
  - { name: read, allow: [${USER}], sites: [berlin], nodes: ['*'], databaseRoles: [reader] }
  - { name: recorded, record: [everyone], sites: [berlin], nodes: ['recorded*'] }
`;

/** A database node is compared with the plain node before it. */
const COLUMNS = [
  { name: 'xylem forward', node: 'plain', hasTls: false },
  { name: 'unrecorded', node: 'unrecorded', hasTls: false },
  { name: 'recorded', node: 'recorded', hasTls: false },
  { name: 'xylem forward, TLS', node: 'plain', hasTls: true },
  { name: 'recorded, TLS', node: 'recorded-tls', hasTls: true },
];

interface Path {
  readonly name: string;
  readonly isPlain: boolean;
  readonly pgbench: (...args: readonly string[]) => Promise<string>;
}

/** Measures one PostgreSQL server as a plain node, and as a database node with and without recording. */
export async function benchDatabase({ options, report }: BenchRun): Promise<void> {
  const [rig, server] = await Promise.all([Rig.create({ policy: POLICY }), startPostgresServer()]);
  try {
    report.version('xylem', xylemVersion());
    report.version('PostgreSQL', (await server.sql('show server_version')).trim().split(' ')[0]);
    await server.sql(`grant create on schema public to ${server.user}`);
    await connect(server, `port=${server.port} user=${server.user}`)('-i', '-q', '-s', '1');
    await server.sql('grant select on all tables in schema public to reader');
    const paths = await startPaths(rig, server);
    for (const { pgbench } of paths) await pgbench(...PGBENCH_LOAD, '-t', '300');
    for (let round = 0; round < options.rounds; round += 1) {
      let plainRate = 0;
      for (const { name, isPlain, pgbench } of paths) {
        const logins = await pgbench('-S', '-C', '-t', `${LOGINS_PER_ROUND}`);
        const loginMs = parseFigure(logins, /^average connection time = ([\d.]+)/m);
        const rate = parseFigure(await pgbench(...PGBENCH_LOAD, '-T', `${options.seconds}`), /^tps = ([\d.]+)/m);
        if (isPlain) plainRate = rate;
        report.record(TABLE, 'transactions per second', name, rate);
        report.record(TABLE, '% of xylem forward, median of the rounds', name, (100 * rate) / plainRate);
        report.record(TABLE, 'ms per repeat login', name, loginMs);
      }
    }
  } finally {
    await Promise.all([rig.close(), server.stop()]);
  }
  report.about(
    `Medians of ${options.rounds} rounds, each with ${options.seconds} s of load on 100,000 rows and ${LOGINS_PER_ROUND} logins.`,
    "A percentage is the median of the rounds' own ratios to the plain node with the same TLS setting, so it can differ from the ratio of the medians.",
    'All columns use `xylem forward` and one server with SCRAM. TLS to the server starts at pgbench for a plain node, and at the agent for a database node.',
  );
}

function connect(server: PostgresServer, settings: string): Path['pgbench'] {
  const env = { ...childEnvironment(), PGPASSWORD: server.password };
  const target = `host=127.0.0.1 dbname=shop ${settings}`;
  return async (...args) =>
    (await promisify(execFile)(server.program('pgbench'), ['-n', ...args, target], { env })).stdout;
}

/** The plain node has a site of its own, because an agent refuses other ways to its databases. */
async function startPaths(rig: Rig, server: PostgresServer): Promise<readonly Path[]> {
  await rig.startRegistry();
  const root = (await rig.startProxy('p1')).addresses.public;
  const [address, passwordFile] = [`127.0.0.1:${server.port}`, join(rig.directory, 'password')];
  writeFileSync(passwordFile, server.password, { mode: 0o600 });
  const entry = { protocol: 'postgres', address, port: 5432, user: server.user, passwordFile, database: 'shop' };
  const databases = COLUMNS.filter(({ node }) => node !== 'plain').map(({ node, hasTls }) => ({
    ...entry,
    name: node,
    ...(hasTls ? { caFile: server.caFile } : { tls: 'off' }),
  }));
  const agents = await Promise.all([
    rig.startAgent('berlin', 'a1', { root, config: { databases } }),
    rig.startAgent('paris', 'a1', { root, config: { nodes: [{ name: 'plain', ports: [{ port: 5432, address }] }] } }),
  ]);
  const xylem = async (...words: readonly string[]): Promise<string> => {
    const [program, ...args] = userCommand(rig, root, ...words);
    return (await promisify(execFile)(program, args, { env: childEnvironment() })).stdout;
  };
  await retryUntilReady(agents, async () => {
    const listed = await xylem('ls');
    if (!COLUMNS.every(({ node }) => listed.includes(node))) throw new Error(`xylem ls printed:\n${listed}`);
  });
  const paths: Path[] = [];
  for (const { name, node, hasTls } of COLUMNS) {
    const [isPlain, port] = [node === 'plain', await freePort(rig)];
    const [program, ...args] = userCommand(
      rig,
      root,
      'forward',
      `${port}:${node}.${isPlain ? 'paris' : 'berlin'}:5432`,
    );
    const forward = rig.run(`forward-${port}`, program, args);
    const sslMode = isPlain && hasTls ? 'require' : 'disable';
    const pgbench = connect(server, `port=${port} user=${isPlain ? server.user : USER} sslmode=${sslMode}`);
    await retryUntilReady([forward, ...agents], () => pgbench('-S', '-t', '1'));
    paths.push({ name, isPlain, pgbench });
    // The search fails unless the statement was recorded.
    if (node.startsWith('recorded'))
      await retryUntilReady(agents, () => xylem('recordings', 'search', 'select abalance', '--node', node));
  }
  return paths;
}
