/** Describes who may call each operation of the registry and the root proxy, from the declarations that they enforce. */
import { OPERATIONS } from '@xylem/registry/api';
import { OPERATIONS as ROOT_PROXY_OPERATIONS } from '@xylem/root-proxy/api';

import { code, table } from './markdown.ts';

type Operation = (typeof OPERATIONS)[number];

export const CALLERS: Readonly<Record<(Operation | (typeof ROOT_PROXY_OPERATIONS)[number])['caller'], string>> = {
  anyone: 'anyone',
  user: 'users',
  agent: 'agents',
  'agent-or-share': 'agents, including that of a running share',
  'user-or-agent': 'users, and agents for their own site',
  auditor: 'administrators and auditors',
  admin: 'administrators',
  'local-admin': 'the local administrator',
  'root-proxy': 'root proxies',
  'openid-client': 'apps, with their OpenID client secret or token where the endpoint needs one',
  'identity-provider': 'identity providers, with a SCIM token',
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
      ? [
          [
            code(each.path),
            each.method ?? 'POST',
            ...describePermission(each),
            describeSize(each),
            (each.twins ?? []).map((route) => code(route)).join(', '),
          ],
        ]
      : [],
  );
  return [
    '# Permissions',
    'Who may call each operation of a registry or a root proxy. Administrators and auditors are listed in the policy. The local\n' +
      "administrator's credentials are in a registry's data directory; they count as an administrator's, but not as a user's.",
    '"Web UI" says whether a root proxy may make the call for a signed-in user. A recent login is at most 15 minutes old.',
    '## gRPC methods and JSON routes',
    'The caller presents a client certificate. See the [API](api.md).',
    table(['Method', 'JSON route', 'Callers', 'Web UI', 'Largest request'], methods),
    '## Enrolment routes',
    'The caller has no client certificate. A user proves a login within the request. Where anyone may call, the operation\n' +
      'checks the token, password or link that it is sent. See the [protocol](protocol.md#enrolment).',
    table(['Path', 'Verb', 'Callers', 'Web UI', 'Largest request', 'Adapter to'], routes),
    ...describeRootProxy(),
  ];
}

function describeRootProxy(): readonly string[] {
  const methods = ROOT_PROXY_OPERATIONS.flatMap((each) =>
    each.kind === 'method'
      ? [[code(each.path.replace(/^.*\./, '')), code(each.route ?? ''), CALLERS[each.caller]]]
      : [],
  );
  const requests = ROOT_PROXY_OPERATIONS.flatMap((each) =>
    each.kind === 'method' ? [] : [[code(each.route), CALLERS[each.caller]]],
  );
  return [
    '## Methods of a root proxy',
    'The caller presents a client certificate, or an access token on a JSON route. Users who are neither administrators nor\n' +
      'auditors see only the nodes that they may dial, and their own connections and recordings.',
    table(['Method', 'JSON route', 'Callers'], methods),
    '## Web UI requests',
    'A user presents a session cookie or an access token. Where anyone may call, the operation checks the password, link or\n' +
      'secret path that it is sent. `/rpc` and `/live` call a method above, whose own permission applies too.',
    table(['Request', 'Callers'], requests),
  ];
}

function describePermission({ caller, acceptsLocalAdmin, viaRootProxy, except }: Operation): readonly string[] {
  const exception = except === undefined ? '' : `; to ${except.what}: ${WEB_UI[except.viaRootProxy]}`;
  return [
    CALLERS[caller] + (acceptsLocalAdmin ? `, and ${CALLERS['local-admin']}` : ''),
    WEB_UI[viaRootProxy] + exception,
  ];
}

function describeSize(operation: Operation): string {
  if (operation.kind === 'stream') return '';
  const kibibytes = operation.maxBodyBytes / 1_024;
  return kibibytes % 1_024 === 0 ? `${kibibytes / 1_024} MiB` : `${kibibytes.toLocaleString('en')} KiB`;
}
