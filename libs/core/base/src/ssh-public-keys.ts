import { CODE_FENCE, CODE_FENCE_PROBLEM } from './code-fence.ts';

// Node and browsers both provide atob. It is declared here because this library is compiled without Node or DOM type
// definitions.
declare function atob(base64: string): string;

const TYPES: ReadonlySet<string> = new Set([
  'ssh-ed25519',
  'ssh-rsa',
  'ecdsa-sha2-nistp256',
  'ecdsa-sha2-nistp384',
  'ecdsa-sha2-nistp521',
  'sk-ssh-ed25519@openssh.com',
  'sk-ecdsa-sha2-nistp256@openssh.com',
]);
const BEGIN = '---- BEGIN SSH2 PUBLIC KEY ----';
const END = '---- END SSH2 PUBLIC KEY ----';
const PRIVATE_KEY = /^(?:-+ ?BEGIN [A-Z0-9 ]*PRIVATE KEY|PuTTY-User-Key-File-)/m;
const EXPECTED = 'expected a public SSH key, as in ~/.ssh/id_ed25519.pub; to create one, run: ssh-keygen -t ed25519';

export interface SshPublicKey {
  readonly type: string;
  /** The key in SSH wire format, in base64. */
  readonly body: string;
  /** The key's comment, on a single line. It may be empty. */
  readonly comment: string;
}

export type SshPublicKeysResult =
  | { readonly ok: true; readonly keys: readonly SshPublicKey[] }
  /** The error message. It never quotes the input, which may be a secret that was pasted by mistake. */
  | { readonly ok: false; readonly problem: string };

/**
 * Parses any number of public keys in OpenSSH format (one per line) or RFC 4716 format, skipping blank lines and `#`
 * comments. Only the syntax and the key type are checked.
 */
export function parseSshPublicKeys(text: string): SshPublicKeysResult {
  if (PRIVATE_KEY.test(text))
    return { ok: false, problem: 'this is a private key; use the public key, whose file name ends in .pub' };
  const lines = text.split(/\r\n|\r|\n/).map((line) => line.trim());
  const keys: SshPublicKey[] = [];
  for (let index = 0; index < lines.length; index += 1) {
    const line = lines[index] ?? '';
    if (line === '' || line.startsWith('#')) continue;
    const last = line === BEGIN ? lines.indexOf(END, index) : index;
    if (last === -1) return { ok: false, problem: `line ${index + 1}: the key is incomplete; "${END}" is missing` };
    const key = line === BEGIN ? parseRfc4716(lines.slice(index + 1, last)) : parseOpenSsh(line);
    if (typeof key === 'string') return { ok: false, problem: `line ${index + 1}: ${key}` };
    keys.push(key);
    index = last;
  }
  return { ok: true, keys };
}

/** A key as one line of `authorized_keys`. */
export function formatSshPublicKey({ type, body, comment }: SshPublicKey): string {
  return `${type} ${body} ${comment}`.trim();
}

function parseOpenSsh(line: string): SshPublicKey | string {
  const [, type, body = '', comment = ''] = /^(\S+)\s+(\S+)(?:\s+(.*))?$/s.exec(line) ?? [];
  if (type === readKeyType(body)) return validateKey(body, comment);
  if (CODE_FENCE.test(line)) return CODE_FENCE_PROBLEM;
  if (line.startsWith('-----BEGIN')) return 'PEM is not supported; convert it: ssh-keygen -i -m PKCS8 -f FILE';
  // Ignoring from= or command= would give the key more access than its owner intended.
  if (/\s(?:ssh|ecdsa|sk)-\S+\s+AAAA/.test(line))
    return 'options or host names before the key type are not supported; remove them, and restrict access in the policy';
  return EXPECTED;
}

function parseRfc4716(block: readonly string[]): SshPublicKey | string {
  const lines = block.join('\n').replaceAll('\\\n', '').split('\n');
  const [, comment = ''] = /^comment: *(.*)$/im.exec(lines.join('\n')) ?? [];
  return validateKey(lines.filter((line) => !line.includes(':')).join(''), comment.replace(/^"(.*)"$/, '$1'));
}

function validateKey(body: string, comment: string): SshPublicKey | string {
  const type = readKeyType(body);
  if (TYPES.has(type)) return { type, body, comment: comment.replace(/[\p{Cc}\p{Zl}\p{Zp}]+/gu, ' ').trim() };
  if (type.includes('-cert-')) return 'this is an SSH certificate; use the public key that it was issued for';
  return type === '' ? EXPECTED : `key type ${type} is not supported; use Ed25519, ECDSA or RSA`;
}

/** Returns the key type at the start of the encoded key, or an empty string if there is none. */
function readKeyType(body: string): string {
  try {
    const bytes = atob(body);
    const type = bytes.slice(4, 4 + bytes.charCodeAt(3));
    return bytes.startsWith('\0\0\0') && /^[\w@.-]{1,64}$/.test(type) ? type : '';
  } catch {
    return '';
  }
}
