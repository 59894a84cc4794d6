/** Replaces the credentials in a user's request with the agent's token and the user's verified identity. */
import type { HeaderList } from '@xylem/http-proxy';

/** The identity that the API server authorizes and audits. */
export interface KubernetesIdentity {
  readonly user: string;
  readonly groups: readonly string[];
}

/** Headers with which a client could authenticate, or state an identity as a front proxy does. */
const CREDENTIAL_HEADER = /^(?:authorization$|host$|impersonate-|x-remote-)/i;
const IMPERSONATION_HEADER = /^impersonate-/i;
/** The API server also accepts a bearer token as a WebSocket subprotocol. */
const BEARER_PROTOCOL = /^\s*base64url\.bearer\.authorization\.k8s\.io\./i;

/** Reports whether the client asks to act as someone else, as `kubectl --as` does. */
export function requestsImpersonation(fields: HeaderList): boolean {
  return fields.some(([name]) => IMPERSONATION_HEADER.test(name));
}

export function buildImpersonatedHeaders(
  fields: HeaderList,
  { user, groups }: KubernetesIdentity,
  { server, authorization }: { readonly server: URL; readonly authorization: string },
): HeaderList {
  const kept = fields.flatMap(([name, value]): HeaderList => {
    if (CREDENTIAL_HEADER.test(name)) return [];
    if (name.toLowerCase() !== 'sec-websocket-protocol') return [[name, value]];
    const protocols = value.split(',').filter((protocol) => !BEARER_PROTOCOL.test(protocol));
    return protocols.length === 0 ? [] : [[name, protocols.join(',').trim()]];
  });
  return [
    ['Host', server.host],
    ...kept,
    ['Authorization', authorization],
    ['Impersonate-User', user],
    ...groups.map((group) => ['Impersonate-Group', group] as const),
  ];
}
