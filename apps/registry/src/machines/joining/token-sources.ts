import { BlockList, isIP } from 'node:net';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { JoinOrigin } from '@xylem/operations/operation';
import { unmapIpv4Address } from '@xylem/service';
import type { TokenRecord } from '@xylem/pki';

const MAX_SOURCES = 16;
const RANGE = /^([0-9A-Fa-f:.]{2,45})(?:\/([0-9]{1,3}))?$/;

/**
 * Validates addresses and CIDR ranges and returns them in CIDR notation. Throws a RegistryRequestError if one is
 * invalid.
 */
export function parseSourceRanges(texts: readonly string[]): readonly string[] {
  if (texts.length > MAX_SOURCES) {
    throw new RegistryRequestError(
      'invalid',
      `a token can have at most ${MAX_SOURCES} source ranges`,
      'use wider ranges',
    );
  }
  return texts.map((text) => {
    const range = parseRange(text.trim());
    if (range !== undefined) return `${range.network}/${range.bits}`;
    const detail = `invalid source range ${JSON.stringify(text.slice(0, 64))}`;
    throw new RegistryRequestError('invalid', detail, 'use an IP address or a CIDR range such as 10.0.0.0/8');
  });
}

/** Returns why the token may not be used from this origin, or undefined when it may. */
export function checkTokenSource(
  { sources }: Pick<TokenRecord, 'sources'>,
  { client, peer }: JoinOrigin,
): RegistryRequestError | undefined {
  if (sources === undefined || (sources.matchesRelay && isWithin(sources.ranges, peer))) return undefined;
  if (client === undefined) {
    const detail =
      'the token is restricted to source ranges, but the request was relayed by a host that is not a root proxy connected to this registry';
    return new RegistryRequestError(
      'unavailable',
      detail,
      'try again; root proxies must connect to the enrolment port from the same address as their registry session',
    );
  }
  if (isWithin(sources.ranges, client)) return undefined;
  const remedy = 'join from an allowed network, or create a token with another --source';
  return new RegistryRequestError(
    'token-mismatch',
    `the token may not be used from ${unmapIpv4Address(client)}`,
    remedy,
  );
}

function isWithin(ranges: readonly string[], address: string): boolean {
  const plain = unmapIpv4Address(address);
  const list = new BlockList();
  for (const { network, bits } of ranges.flatMap((range) => parseRange(range) ?? [])) {
    list.addSubnet(network, bits, getAddressFamily(network));
  }
  return isIP(plain) !== 0 && list.check(plain, getAddressFamily(plain));
}

function parseRange(text: string): { readonly network: string; readonly bits: number } | undefined {
  const [, network = '', digits] = RANGE.exec(text) ?? [];
  const width = isIP(network) === 4 ? 32 : 128;
  const bits = Number(digits ?? width);
  return isIP(network) !== 0 && bits <= width ? { network, bits } : undefined;
}

function getAddressFamily(address: string): 'ipv4' | 'ipv6' {
  return isIP(address) === 4 ? 'ipv4' : 'ipv6';
}
