/**
 * Lists the public surface of this checkout, one entry per line: commands, flags, configuration keys, environment
 * variables, exit statuses, routes, metrics and events. buf checks the gRPC methods, and the end-to-end compatibility
 * tests check the JSON fields.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';

import { CLIENT_CONFIG } from '@xylem/client/profiles/config';
import { STATUS } from '@xylem/client/terminal/exit';
import { loadFeatures } from '@xylem/cli/features';
import { createProgram } from '@xylem/cli/program';
import { AGENT_CONFIG } from '@xylem/agent/config';
import { REGISTRY_CONFIG } from '@xylem/registry/config';
import { PROXY_CONFIG } from '@xylem/root-proxy/config';
import { EVENT, listConfigKeys, METRIC, SPAN } from '@xylem/service';

import { isProductCode, listFiles } from '../checks/workspace.ts';

type Command = ReturnType<typeof createProgram>;

const FEATURES = await loadFeatures('all');

const VARIABLE = /['"`](XYLEM_[A-Z_]+)['"`]/g;
/** A route of the JSON API, with its verb. */
const JSON_ROUTE = /route: '([A-Z]+ \/v1\/[^']+)'/g;
const ROUTE = /['"`](\/(?:v1|api|rpc|\.well-known)\/[\w./-]+|\/(?:metrics|healthz|readyz))['"`]/g;

export function currentSurface(root: string): readonly string[] {
  const silent = { out: () => undefined, note: () => undefined, color: false, rows: undefined };
  const sources = listFiles(root)
    .filter((file) => isProductCode(file) && !file.startsWith('apps/web/'))
    .map((file) => readFileSync(join(root, file), 'utf8'));
  const entries = [
    ...commandEntries(createProgram(silent, FEATURES), 'xylem'),
    ...configurationEntries(),
    ...Object.values(STATUS).map((status) => `exit-status ${status}`),
    ...telemetryEntries(),
    ...sources.flatMap(sourceEntries),
  ];
  return [...new Set(entries)].sort();
}

function commandEntries(command: Command, path: string): readonly string[] {
  const flags = command.options.flatMap(({ short, long }) => [short, long].filter((flag) => flag !== undefined));
  return [
    `command ${path}`,
    ...flags.map((flag) => `flag ${path} ${flag}`),
    ...command.commands.flatMap((child) =>
      [child.name(), ...child.aliases()].flatMap((name) => commandEntries(child, `${path} ${name}`)),
    ),
  ];
}

function configurationEntries(): readonly string[] {
  const specs = { registry: REGISTRY_CONFIG, 'root-proxy': PROXY_CONFIG, 'leaf-agent': AGENT_CONFIG };
  const services = Object.entries(specs).flatMap(([service, spec]) =>
    listConfigKeys(spec).flatMap(({ name, variable, flag }) => [
      `key ${service} ${name}`,
      `variable ${service} ${variable}`,
      `flag xylem ${service} --${flag}`,
    ]),
  );
  const client = listConfigKeys(CLIENT_CONFIG).flatMap(({ name, variable }) => [
    `key client ${name}`,
    `variable client ${variable}`,
  ]);
  return [...services, ...client];
}

function telemetryEntries(): readonly string[] {
  const metrics = Object.values(METRIC).flatMap(({ name, kind, labels }) => {
    const metric = `metric ${name.replaceAll('.', '_')}${kind === 'counter' ? '_total' : ''}`;
    return [`${metric} ${kind}`, ...labels.map((label) => `${metric} label ${label}`)];
  });
  return [
    ...metrics,
    ...Object.values(EVENT).map((event) => `event ${event}`),
    ...Object.values(SPAN).map((span) => `span ${span}`),
  ];
}

/** Entries that exist only as literals in the source. */
function sourceEntries(source: string): readonly string[] {
  const auditKinds = /^export type AuditKind =.*?';$/ms.exec(source)?.[0] ?? '';
  return [
    ...[...source.matchAll(VARIABLE)].map(([, name = '']) => `variable ${name}`),
    ...[...source.matchAll(ROUTE)].map(([, path = '']) => `route ${path}`),
    ...[...source.matchAll(JSON_ROUTE)].map(([, route = '']) => `json-route ${route}`),
    ...[...auditKinds.matchAll(/^ +\| '([\w.-]+)'/gm)].map(([, kind = '']) => `audit-event ${kind}`),
  ];
}
