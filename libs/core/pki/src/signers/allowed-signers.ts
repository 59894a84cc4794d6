/** Which SSH keys may sign for whom: the ALLOWED SIGNERS format of ssh-keygen(1), and a list of revoked keys. */
import { CODE_FENCE, CODE_FENCE_PROBLEM, errorMessage } from '@xylem/base';
import { matchesPattern } from '@xylem/policy';
import { SshFieldReader } from '../ssh/wire.ts';
import { formatSshFingerprint, parseSshKey } from './public-key.ts';
import type { SshKey } from './public-key.ts';
import type { SshSignature } from './signature.ts';

export interface AllowedSigner {
  /** `principals` and `namespaces` are pattern lists, as in ssh_config(5). */
  readonly principals: string;
  readonly namespaces: string;
  readonly key: SshKey;
  readonly isAuthority: boolean;
  readonly validAfterMs: number;
  readonly validBeforeMs: number;
}

export interface SignerList {
  readonly signers: readonly AllowedSigner[];
  readonly revoked: readonly SshKey[];
  /**
   * Requires a touch, like `PubkeyAuthOptions touch-required` in sshd_config(5). The requirement applies only to FIDO
   * keys, and a certificate cannot waive it.
   */
  readonly touchRequired?: boolean | undefined;
}

const KEY = /^((?:ssh|ecdsa|sk)-\S+)[ \t]+(AAAA[A-Za-z0-9+/]+=*)(?:[ \t].*)?$/s;
/** A field, in which quotes protect spaces, and the rest of the line. */
const FIELD = /^((?:[^\s"]|"[^"]*")+)[ \t]+(.*)$/s;
const OPTION = /^(?:(cert-authority)|(namespaces|valid-after|valid-before)="([^"]*)")(?:,(?=.)|$)/i;
/** Matches an option value that opens with a curly quote, as inserted by word processors and chat programs. */
const CURLY_QUOTE = /^(?:[^"]|"[^"]*")*?=[‘’‚“”„«»]/;
const TIME = /^(\d{4})(\d\d)(\d\d)(?:(\d\d)(\d\d)(\d\d)?)?(Z|UTC)?$/i;

/** Throws at the first invalid line, whereas OpenSSH may skip such lines. Error messages do not quote the file. */
export function parseAllowedSigners(text: string): readonly AllowedSigner[] {
  return parseLines(text, (line) => {
    if (KEY.test(line))
      throw new Error('the key has no user name before it; write: USER namespaces="xylem-login" KEY-TYPE KEY');
    const [, principals = '', rest = ''] = FIELD.exec(line) ?? [];
    const [, optionText = '', keyText = rest] = KEY.test(rest) ? [] : (FIELD.exec(rest) ?? []);
    if (CURLY_QUOTE.test(optionText))
      throw new Error('an option has curly quotes; replace them with straight ones (")');
    const key = parseKeyText(keyText);
    const options = parseOptions(optionText);
    const validAfterMs = parseTime(options.get('valid-after')) ?? -Infinity;
    const validBeforeMs = parseTime(options.get('valid-before')) ?? Infinity;
    if (validBeforeMs <= validAfterMs) throw new Error('valid-before must be later than valid-after');
    const [namespaces = '*', isAuthority] = [options.get('namespaces'), options.has('cert-authority')];
    return { principals: principals.replaceAll('"', ''), namespaces, key, isAuthority, validAfterMs, validBeforeMs };
  });
}

/** Parses one public key per line. Throws at the first invalid one. */
export function parseRevokedKeys(text: string): readonly SshKey[] {
  return parseLines(text, parseKeyText);
}

function parseLines<Item>(text: string, parse: (line: string) => Item): readonly Item[] {
  return text.split(/\r\n|\r|\n/).flatMap((untrimmed, index) => {
    const line = untrimmed.trim();
    try {
      if (/^-+BEGIN .*PRIVATE KEY/.test(line)) throw new Error('this is a private key; use the .pub file');
      if (CODE_FENCE.test(line)) throw new Error(CODE_FENCE_PROBLEM);
      return line === '' || line.startsWith('#') ? [] : [parse(line)];
    } catch (cause) {
      throw new Error(`line ${index + 1}: ${errorMessage(cause)}`, { cause });
    }
  });
}

function parseKeyText(text: string): SshKey {
  const [, type, body] = KEY.exec(text) ?? [];
  if (body === undefined) throw new Error('expected a public key on one line, such as ssh-ed25519 AAAA...');
  const key = parseSshKey(Buffer.from(body, 'base64'));
  if (new SshFieldReader(key.blob).string().toString() === type) return key;
  throw new Error('the key data does not match the key type on this line; copy the key again');
}

function parseOptions(text: string): ReadonlyMap<string, string> {
  const options = new Map<string, string>();
  for (let rest = text; rest !== '';) {
    const [whole, flag = '', name = flag, value = ''] = OPTION.exec(rest) ?? [];
    if (whole === undefined || options.has(name.toLowerCase()))
      throw new Error(
        'unknown or repeated option; use cert-authority, namespaces="...", valid-after="..." or valid-before="..."',
      );
    options.set(name.toLowerCase(), value);
    rest = rest.slice(whole.length);
  }
  return options;
}

/** A time without a suffix is local. */
function parseTime(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  const [, year, month, day, hour = '00', minute = '00', second = '00', zone] = TIME.exec(text) ?? [];
  const ms = Date.parse(`${year}-${month}-${day}T${hour}:${minute}:${second}${zone === undefined ? '' : 'Z'}`);
  if (Number.isNaN(ms)) throw new Error('invalid time; write YYYYMMDD or YYYYMMDDHHMM, followed by Z for UTC');
  return ms;
}

/** Whether an allowed-signers entry is unrevoked, covers the namespace and is valid at `atMs`. */
export function isSignerUsable(list: SignerList, signer: AllowedSigner, namespace: string, atMs: number): boolean {
  const { key, namespaces, validAfterMs, validBeforeMs } = signer;
  return !isRevoked(list, key) && matchesList(namespaces, namespace) && validAfterMs <= atMs && atMs <= validBeforeMs;
}

/** Returns the entries that name a principal, whether or not they are usable. */
export function listSignersFor(signers: readonly AllowedSigner[], principal: string): readonly AllowedSigner[] {
  return signers.filter(({ principals }) => matchesList(principals, principal));
}

/**
 * Returns the reason why the list does not accept a signature, or undefined if it does.
 *
 * @param principal The user for whom the key must be listed. If undefined, any user will do.
 * @param role The type that the key's certificate must have, if it has one.
 */
export function findSignerProblem(
  list: SignerList,
  signature: SshSignature,
  principal: string | undefined,
  atMs: number,
  role: 'user' | 'host' = 'user',
): string | undefined {
  const { key, namespace } = signature;
  const { certificate } = key;
  const describe = (problem: string): string => `the key ${formatSshFingerprint(key)} ${problem}`;
  if (isRevoked(list, key)) return describe('is revoked');
  const isWanted = (name: string): boolean => name === (principal ?? name);
  const listed = list.signers.filter(({ isAuthority, key: own, principals }) =>
    isAuthority
      ? certificate?.authority.plain.equals(own.plain) === true &&
        certificate.principals.some((name) => isWanted(name) && matchesList(principals, name))
      : key.blob.equals(own.blob) && (principal === undefined || matchesList(principals, principal)),
  );
  if (listed.length === 0)
    return describe(principal === undefined ? 'is not listed' : `is not listed for ${principal}`);
  if (!listed.some((signer) => isSignerUsable(list, signer, namespace, atMs)))
    return describe(`is listed, but its entry is not valid at this time or not for the namespace ${namespace}`);
  if (list.touchRequired === true && key.application !== undefined && !signature.isUserPresent)
    return describe('signed without a touch; sign with a key that was created without -O no-touch-required');
  if (certificate === undefined) return undefined;
  if (certificate.isUser !== (role === 'user'))
    return describe(`has a ${certificate.isUser ? 'user' : 'host'} certificate`);
  if (atMs < certificate.notBeforeMs) return describe('has a certificate that is not valid yet');
  if (atMs >= certificate.notAfterMs) return describe('has an expired certificate');
  const isMet = (option: string): boolean => option === 'verify-required' && signature.isUserVerified;
  return certificate.criticalOptions.every(isMet)
    ? undefined
    : describe('has a certificate with an unmet critical option');
}

/** Compares parsed keys instead of their bytes, because one key can have several encodings. */
function isRevoked({ revoked }: SignerList, key: SshKey): boolean {
  const chain = [key, key.certificate?.authority ?? key];
  return revoked.some(({ type, publicKey }) =>
    chain.some((own) => own.type === type && own.publicKey.equals(publicKey)),
  );
}

function matchesList(patterns: string, name: string): boolean {
  const matching = patterns.split(',').filter((pattern) => matchesPattern(pattern.replace(/^!/, ''), name, '?'));
  return matching.length > 0 && !matching.some((pattern) => pattern.startsWith('!'));
}
