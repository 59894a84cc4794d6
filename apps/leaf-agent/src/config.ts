import { isName, isUdp, parsePort, portName } from '@xylem/base';
import { parseHostPort } from '@xylem/connection';
import {
  address,
  commonKeys,
  durationMs,
  identityKeys,
  loadConfig,
  readableFile,
  serviceAddress,
} from '@xylem/service';
import type { ConfigInput, ConfigOutcome } from '@xylem/service';
import { VERSION } from '@xylem/service/version';
import * as z from 'zod';
import { LEGACY_KEYS } from './legacy-keys.ts';

function label(what: string) {
  return z.string().refine(isName, {
    error: ({ input }) => `${JSON.stringify(input)} is not a ${what}; use 1 to 63 of a-z 0-9 -, with no - at the ends`,
  });
}

const nodePort = z.strictObject({
  port: z
    .union([z.int(), z.string()])
    .transform((value, context) => {
      const port = parsePort(String(value));
      if (port !== undefined) return port;
      context.addIssue({ code: 'custom', message: `${JSON.stringify(value)} is not a port; write 80, or 53/udp` });
      return z.NEVER;
    })
    .describe('the port that users dial; 53/udp for UDP'),
  address: serviceAddress('10.0.0.5:8080').describe('where this agent connects to; unix:/path for a socket file'),
});

const node = z.strictObject({
  name: label('node name').describe('the name that users dial'),
  ports: z.array(nodePort).min(1),
});

const nodes = z
  .array(node)
  .min(1)
  .superRefine((list, context) => {
    for (const [index, { name: nodeName, ports }] of list.entries()) {
      if (list.findIndex((other) => other.name === nodeName) < index) {
        context.addIssue({
          code: 'custom',
          path: [index, 'name'],
          message: `node ${nodeName} is listed twice; join its ports in one entry`,
        });
      }
      for (const [at, { port, address: text }] of ports.entries()) {
        if (isUdp(port) && text.startsWith('unix:')) {
          const message = 'a socket file takes no UDP; write host:port, or the port without /udp';
          context.addIssue({ code: 'custom', path: [index, 'ports', at, 'address'], message });
        }
        if (ports.findIndex((other) => other.port === port) === at) continue;
        context.addIssue({
          code: 'custom',
          path: [index, 'ports', at, 'port'],
          message: `port ${portName(port)} of node ${nodeName} is listed twice`,
        });
      }
    }
  });

const schema = z.strictObject({
  ...commonKeys({ opsListen: '127.0.0.1:9102' }),
  identity: identityKeys(),
  leaf: label('leaf cluster name').describe('name of the leaf cluster, as in the certificate'),
  agent: label('agent name').describe('name of this agent, as in the certificate'),
  root: address({ example: 'root.example.com:7200' }).describe('the load balancer in front of the root proxies'),
  proxyFile: readableFile()
    .optional()
    .describe(
      'file, mode 0600, with the URL of the HTTP proxy on the way to root; default: what HTTPS_PROXY and NO_PROXY say',
    ),
  nodes: nodes.describe('what users may dial; nothing else can be dialled'),
  drain: z
    .strictObject({
      deadlineMs: durationMs({ min: 0, max: 3_600_000 })
        .default(30_000)
        .describe('how long open connections may finish when this agent stops'),
    })
    .prefault({}),
  maxConnectionsPerTunnel: z
    .int()
    .min(1)
    .max(20_000)
    .default(10_000)
    .describe('carried connections per root proxy; each takes two descriptors'),
});

const checked = schema.superRefine((config, context) => {
  const own = parseHostPort(config.ops.listen);
  for (const [index, { ports }] of config.nodes.entries()) {
    for (const [at, { address: text }] of ports.entries()) {
      const parsed = parseHostPort(text);
      if (parsed === undefined || own === undefined || parsed.port !== own.port) continue;
      if (!isOwnHost(parsed.host, own.host)) continue;
      context.addIssue({
        code: 'custom',
        path: ['nodes', index, 'ports', at, 'address'],
        message: `${text} is where this agent serves its own metrics (ops.listen); users must not reach that`,
      });
    }
  }
});

const OWN_MACHINE = /^(?:127\.|localhost\.?$|0\.0\.0\.0$|::1?$)/i;

/** What listens on the machine's own or unspecified address is reached by each name of the machine. */
function isOwnHost(host: string, listens: string): boolean {
  return host === listens || (OWN_MACHINE.test(host) && OWN_MACHINE.test(listens));
}

export type AgentConfig = z.output<typeof schema>;

/** The leaf agent's configuration keys, for `loadConfig` and `listConfigKeys`. */
export const AGENT_CONFIG = {
  service: 'xylem leaf-agent',
  version: VERSION,
  summary: 'Dials out to every root proxy, claims each, and carries connections to the nodes of its leaf cluster.',
  schema: checked,
  legacy: LEGACY_KEYS,
};

/** Reads file, environment and flags; every problem is listed with its key. */
export function loadAgentConfig(input: ConfigInput): ConfigOutcome<AgentConfig> {
  return loadConfig(AGENT_CONFIG, input);
}
