import { isName, isProxyName, quote } from '@xylem/base';
import type { InstanceNonce, LeafId, ProxyId } from '@xylem/base';
import type { RegistryRefusal } from '../proxy/registry-types.ts';
import { isInstanceNonce } from './records.ts';
import { isAddress } from './types.ts';
import type { RegistryHello, SessionIdentity } from './types.ts';

const PROTOCOL_VERSION = 1;

const SOFTWARE = /^[\x20-\x7e]{0,128}$/;

/** A validated and authorized hello. */
export interface CheckedHello extends Omit<RegistryHello, 'proxy' | 'instanceNonce'> {
  readonly proxy: ProxyId;
  readonly instanceNonce: InstanceNonce;
  /** The leaf cluster of a site proxy. */
  readonly site?: LeafId | undefined;
  /** This registry's `tunnelsPerAgent` setting, which is stored in the member record. */
  readonly tunnelsPerAgent?: number | undefined;
}

export interface HelloProblem {
  readonly code: RegistryRefusal;
  /** Error message that names the offending field. */
  readonly detail: string;
}

/** Validates and authorizes a hello. The version is checked first, because the other fields depend on it. */
export function checkHello(hello: RegistryHello, identity: SessionIdentity): CheckedHello | HelloProblem {
  const { proxy, instanceNonce, peerAddress, tunnelAddress, software, minVersion, maxVersion } = hello;
  if (minVersion > PROTOCOL_VERSION || maxVersion < PROTOCOL_VERSION) {
    const detail = `this registry supports protocol version ${PROTOCOL_VERSION}, but the root proxy supports ${minVersion} to ${maxVersion}`;
    return { code: 'version', detail };
  }
  if (!isProxyName(proxy))
    return invalid(
      `invalid root proxy name ${quote(proxy)}: use 1 to 63 characters of a-z, 0-9 and "-", not starting or ending with "-"`,
    );
  if (identity.kind === 'denied') return { code: 'denied', detail: `proxy ${proxy}: ${identity.detail}` };
  if (identity.proxy !== proxy)
    return {
      code: 'denied',
      detail: `the root proxy registered as ${proxy}, but its certificate is for ${identity.proxy}`,
    };
  const site = identity.site as LeafId | undefined;
  if (site === undefined && hello.isSiteProxy === true) return { code: 'denied', detail: describeUnbound(proxy) };
  if (site !== undefined && hello.isSiteProxy !== true)
    return {
      code: 'denied',
      detail: `root proxy ${proxy} is bound to site ${site}; set siteProxy.root in its configuration instead of registries`,
    };
  if (!isInstanceNonce(instanceNonce)) return invalid('instance_nonce: expected 1 to 64 letters, digits or ._:-');
  if (!isAddress(peerAddress)) return invalid(`peer_address ${quote(peerAddress)}: expected host:port`);
  if (!isAddress(tunnelAddress)) return invalid(`tunnel_address ${quote(tunnelAddress)}: expected host:port`);
  if (!SOFTWARE.test(software)) return invalid('software: expected at most 128 printable ASCII characters');
  if (hello.zone !== undefined && !isName(hello.zone))
    return invalid(`zone ${quote(hello.zone)}: expected 1 to 63 characters of a-z, 0-9 and "-"`);
  return { ...hello, proxy: proxy as ProxyId, instanceNonce: instanceNonce as InstanceNonce, site };
}

export function describeUnbound(proxy: string): string {
  const remedy = `join it again with a token from: xylem tokens add --role proxy --site SITE --name ${proxy}`;
  return `root proxy ${proxy} is not bound to a site, so it cannot be a site proxy; ${remedy}`;
}

function invalid(detail: string): HelloProblem {
  return { code: 'invalid', detail };
}
