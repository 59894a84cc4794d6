/** Apps know a user by issuer and ID together, so every address that the server has had remains an issuer. */
import { OPENID_PATHS } from '@xylem/api';
import { parseHostPort } from '@xylem/net';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import { NO_ADDRESSES } from '../../store/records/public-address-record.ts';
import type { AddressRecord } from '../../store/records/public-address-record.ts';

/** Carries the earlier address at which a browser's request first arrived. */
const EARLIER_HOST = 'xylem_issuer_host';

export class Issuers {
  /** Empty if the registry does not know its public address. */
  readonly current: string;
  /** The current issuer, then the others, newest first. */
  readonly all: readonly string[];
  /** Those whose address the server still announces. */
  readonly announced: readonly string[];

  constructor(root: string, { roots, earlier, retired }: AddressRecord = NO_ADDRESSES) {
    this.current = formatIssuers([root])[0] ?? '';
    this.announced = formatIssuers([root, ...Object.values(roots), ...earlier]);
    this.all = [...this.announced, ...formatIssuers(retired)];
  }

  /** Returns the issuer for a Host header. Any other name of the server leads to the current issuer. */
  at(host = ''): string {
    const asked = URL.parse(`https://${host}${OPENID_PATHS.issuer}`)?.href;
    return this.all.find((issuer) => issuer === asked) ?? this.current;
  }

  /** Returns the issuer of a browser's request, which `relocate` may have sent here. */
  ofRequest(params: URLSearchParams): string {
    return this.at(params.get(EARLIER_HOST) ?? '');
  }

  /** Returns where a browser must repeat a request to another issuer. Its login is at the current address. */
  relocate(host: string | undefined, path: string, params: URLSearchParams): string | undefined {
    const issuer = this.at(host);
    if (issuer === this.current || params.has(EARLIER_HOST)) return undefined;
    const query = new URLSearchParams([...params, [EARLIER_HOST, new URL(issuer).host]]);
    return new URL(`${path}?${query.toString()}`, this.current).href;
  }

  /** A client without a recorded issuer still has the port of its time in its redirect addresses. */
  ofClient({ issuer, host, redirectUris }: OpenIdClientRecord): string {
    const ports = redirectUris.map((uri) => URL.parse(uri)).flatMap((url) => (url?.hostname === host ? url.port : []));
    return issuer ?? this.all.find((each) => ports.includes(new URL(each).port)) ?? this.current;
  }
}

function formatIssuers(addresses: readonly string[]): string[] {
  return addresses.flatMap(
    (address) => (parseHostPort(address) && URL.parse(OPENID_PATHS.issuer, `https://${address}`)?.href) ?? [],
  );
}
