/** Describes who may call each operation of the registry, from the declarations that it enforces. */
import { OPERATIONS } from '@xylem/registry/api';

import { code, table } from './markdown.ts';

type Operation = (typeof OPERATIONS)[number];

export const CALLERS: Readonly<Record<Operation['caller'], string>> = {
  anyone: 'anyone',
  user: 'users',
  agent: 'agents',
  'user-or-agent': 'users, and agents for their own site',
  auditor: 'administrators and auditors',
  admin: 'administrators',
  'local-admin': 'the local administrator',
  'root-proxy': 'root proxies',
};

const WEB_UI: Readonly<Record<Operation['viaRootProxy'], string>> = {
  never: 'no',
  'any-login': 'yes',
  'recent-login': 'recent login',
};

export function permissionsPage(): readonly string[] {
  const methods = OPERATIONS.flatMap((each) => {
    if (each.kind === 'enrolment') return [];
    const route = each.kind === 'unary' ? (each.route ?? '') : '';
    return [[code(each.path.replace(/^.*\./, '')), code(route), ...describePermission(each), describeSize(each)]];
  });
  const routes = OPERATIONS.flatMap((each) =>
    each.kind === 'enrolment'
      ? [[code(each.path), each.method ?? 'POST', ...describePermission(each), describeSize(each)]]
      : [],
  );
  return [
    '# Permissions',
    'Who may call each operation of a registry. Administrators and auditors are listed in the policy. The local\n' +
      "administrator's credentials are in a registry's data directory; they count as an administrator's, but not as a user's.",
    '"Web UI" says whether a root proxy may make the call for a signed-in user. A recent login is at most 15 minutes old.',
    '## gRPC methods and JSON routes',
    'The caller presents a client certificate. See the [API](api.md).',
    table(['Method', 'JSON route', 'Callers', 'Web UI', 'Largest request'], methods),
    '## Enrolment routes',
    'The caller has no client certificate. A user proves a login within the request. Where anyone may call, the operation\n' +
      'checks the token, password or link that it is sent. See the [protocol](protocol.md#enrolment).',
    table(['Path', 'Verb', 'Callers', 'Web UI', 'Largest request'], routes),
  ];
}

function describePermission({ caller, viaRootProxy, except }: Operation): readonly string[] {
  const exception = except === undefined ? '' : `; to ${except.what}: ${WEB_UI[except.viaRootProxy]}`;
  return [CALLERS[caller], WEB_UI[viaRootProxy] + exception];
}

function describeSize(operation: Operation): string {
  if (operation.kind === 'stream') return '';
  const kibibytes = operation.maxBodyBytes / 1_024;
  return kibibytes % 1_024 === 0 ? `${kibibytes / 1_024} MiB` : `${kibibytes.toLocaleString('en')} KiB`;
}
