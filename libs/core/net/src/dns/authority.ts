/** Looks a name up at its authoritative name servers, which a local DNS server cannot override (RFC 1034, 5.3.3). */
import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { Resolver as CaresResolver } from 'node:dns/promises';
import { once } from 'node:events';
import { isIPv4, isIPv6 } from 'node:net';
import dnsPacket from 'dns-packet';
import type { Answer, Packet } from 'dns-packet';
import { withDeadline } from '../deadline.ts';
import { systemResolver } from './resolve.ts';
import type { Resolver } from './resolve.ts';

export interface AuthorityLookup {
  /** Returns the names of a top-level domain's name servers. */
  readonly findNameServers: (domain: string) => Promise<readonly string[]>;
  /** Resolves the names of name servers. */
  readonly resolve: Resolver;
  readonly port: number;
}

type AddressType = 'A' | 'AAAA';

const LOOKUP_MS = 3_000;
/** Limits the referrals and aliases that one lookup follows. */
const MAX_QUERIES = 8;
/** This many of a zone's servers are asked at once, because a query is not repeated. */
const SERVERS_ASKED = 2;
/** The response size that avoids IP fragmentation on almost every path. */
const MAX_RESPONSE_BYTES = 1_232;
/** The response code, and the flag of a truncated response, which must be ignored (RFC 2181, 9). */
const FAILURE_FLAGS = 0x0f | dnsPacket.TRUNCATED_RESPONSE;

const SYSTEM: AuthorityLookup = {
  findNameServers: (domain) => new CaresResolver({ timeout: LOOKUP_MS, tries: 1 }).resolveNs(`${domain}.`),
  resolve: systemResolver,
  port: 53,
};

/** Resolves to the addresses, IPv4 first, or to none if the lookup fails. The answer is not authenticated. */
export async function resolveAtAuthority(host: string, lookup = SYSTEM): Promise<readonly string[]> {
  const signal = AbortSignal.timeout(LOOKUP_MS);
  const find = (type: AddressType): Promise<readonly string[]> =>
    withDeadline(followReferrals(host, type, lookup, signal), LOOKUP_MS, () => []).catch(() => []);
  return (await Promise.all([find('A'), find('AAAA')])).flat();
}

async function followReferrals(
  host: string,
  type: AddressType,
  { findNameServers, resolve, port }: AuthorityLookup,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const locate = async (names: readonly string[]): Promise<readonly string[]> =>
    (await Promise.all(names.slice(0, SERVERS_ASKED).map((each) => resolve(each, signal).catch(() => [])))).flat();
  let name = host.replace(/\.$/, '');
  let servers: readonly string[] | undefined;
  for (let queries = 0; queries < MAX_QUERIES && name.includes('.'); queries += 1) {
    // Start at the top-level domain, because the local override may cover the name's whole zone.
    servers ??= await locate(await findNameServers(name.slice(name.lastIndexOf('.') + 1)));
    const asked = [isIPv4, isIPv6].flatMap((isFamily) => servers?.filter(isFamily).slice(0, SERVERS_ASKED) ?? []);
    const response: Packet = await Promise.any(asked.map((server) => ask(server, port, { name, type }, signal)));
    const [addresses, [alias]] = [readRecords(response.answers, type), readRecords(response.answers, 'CNAME')];
    if (addresses.length > 0) return addresses;
    if (alias === undefined) {
      const glue = [...readRecords(response.additionals, 'A'), ...readRecords(response.additionals, 'AAAA')];
      const delegates = readRecords(response.authorities, 'NS');
      // An authoritative response without an address may still list the zone's own servers (RFC 2308, 2.2).
      if (delegates.length === 0 || ((response.flags ?? 0) & dnsPacket.AUTHORITATIVE_ANSWER) !== 0) break;
      servers = glue.length > 0 ? glue : await locate(delegates);
    } else [name, servers] = [alias, undefined];
  }
  return [];
}

function readRecords(records: readonly Answer[] | undefined, type: AddressType | 'CNAME' | 'NS'): string[] {
  return (records ?? []).flatMap((record) =>
    record.type === type && 'data' in record && typeof record.data === 'string' ? record.data : [],
  );
}

/** Sends one query. Rejects unless the server answers it in full and without an error. */
async function ask(
  server: string,
  port: number,
  question: { readonly name: string; readonly type: AddressType },
  signal: AbortSignal,
): Promise<Packet> {
  const id = randomInt(2 ** 16);
  const edns = { type: 'OPT', name: '.', udpPayloadSize: MAX_RESPONSE_BYTES } as Answer;
  const query = dnsPacket.encode({ type: 'query', id, questions: [question], additionals: [edns] });
  const socket = createSocket(isIPv4(server) ? 'udp4' : 'udp6').on('error', () => undefined);
  try {
    // A connected socket receives only the server's packets.
    socket.unref().connect(port, server);
    await once(socket, 'connect', { signal });
    socket.send(query);
    const [bytes] = (await once(socket, 'message', { signal })) as [Buffer];
    const response = dnsPacket.decode(bytes);
    if (response.id === id && ((response.flags ?? 0) & FAILURE_FLAGS) === 0) return response;
    throw new Error(`${server} did not answer the query for ${question.name}`);
  } finally {
    socket.close();
  }
}
