import { userInfo } from 'node:os';
import { fileURLToPath } from 'node:url';

/** Domain of the demo deployment. */
export const DOMAIN = 'xylem.internal';
export const INITIAL_PROXIES = ['p1', 'p2', 'p3'] as const;
export const AGENTS = [
  { leaf: 'berlin', agent: 'a1' },
  { leaf: 'berlin', agent: 'a2' },
  { leaf: 'tokyo', agent: 'a1' },
] as const;
export const LEAVES = ['berlin', 'tokyo'] as const;
export type Leaf = (typeof LEAVES)[number];

/** Name of the demo user. */
export const USER = 'you';

/** Every user may dial and publish everything, and log in as the system user that the demo's SSH server runs as. */
export const POLICY = `# To see which rule allows a connection, run: xylem policy check you web.berlin:80
admins: [${USER}]
apps:
  web-berlin.localhost: web.berlin:80
rules:
  - name: all
    allow: [everyone]
    leaves: ['*']
    nodes: ['*']
    logins: ['${userInfo().username}']
    publish: [20000-32767]
  - name: recorded
    record: [everyone]
    leaves: ['*']
    nodes: [vault]
`;

export const HTTP_PORT = 80;
export const ECHO_PORT = 7;
export const SSH_PORT = 22;
/** A port that is configured for the `web` node but has no listener. */
export const CLOSED_PORT = 81;

/** Preferred loopback ports. A free port is used instead if one is taken. */
export const PORT = {
  registry: 7100,
  registryEnrol: 7101,
  registryOps: 7109,
  balancer: 7200,
  /** p1 uses 7310 to 7312, p2 uses 7320 to 7322, and so on. */
  proxyBase: 7300,
  agentOpsBase: 7390,
  nodeBase: 7400,
} as const;

/** Drain timings are short so that the user can watch a drained proxy exit. */
export const DRAIN = { spreadMs: 300, deadlineMs: 20_000 } as const;

/** Root directory of the repository. */
export const REPOSITORY = fileURLToPath(new URL('../../../..', import.meta.url));

/** Returns the path of one of the harness's helper programs. */
export function harnessProgramPath(name: string): string {
  return fileURLToPath(new URL(name, import.meta.url));
}
