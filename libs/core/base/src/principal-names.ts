/** User and group names, parsed the same way by the CLI, the policy, the registry and the web UI. */

const MAX_USER_LENGTH = 128;
const MAX_GROUP_LENGTH = 512;
/** Matches the user names that need no escaping. */
const BASIC_USER = /^[a-z0-9._@-]+$/;
const BASIC_GROUP = /^(?!__)[A-Za-z0-9._@/+: -]{1,128}$/;
/**
 * Matches current user names, which may also contain the `'` and `+` of email addresses. `#` is excluded because it
 * would start a fragment in the identity URI.
 */
const USER = /^[a-z0-9._@-][a-z0-9._@'+-]*$/;
/** Control characters, line separators, lone surrogates and bidirectional overrides. */
const UNPRINTABLE = /[\p{Cc}\p{Cs}\p{Zl}\p{Zp}\u202a-\u202e\u2066-\u2069]/u;
const ESCAPED_PREFIX = '@@';

/** What a valid user name looks like, for error messages. */
export const USER_NAME_RULE = "use 1 to 128 of a-z 0-9 . _ @ - ' +";
/** What a valid group name looks like, for error messages. */
export const GROUP_NAME_RULE = `use 1 to ${MAX_GROUP_LENGTH} printable characters`;

/** Whether the text is a user name in canonical (lower case) form. */
export function isUserName(text: string): boolean {
  return hasUserSyntax(text) && unescapeUserName(text) === text;
}

function hasUserSyntax(text: string): boolean {
  return USER.test(text) && text !== '.' && text !== '..' && escapeUserName(text).length <= MAX_USER_LENGTH;
}

/** Converts a typed user name to its canonical form. Returns undefined if the name is invalid. */
export function normalizeUserName(text: string): string | undefined {
  // Only ASCII letters are lower-cased. Unicode lower-casing turns the Kelvin sign into "k", which could produce
  // another user's name.
  const name = text.trim().replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase());
  return isUserName(name) ? name : undefined;
}

/** Escapes `'` and `+` in a user name. Store keys and the groups of a distributed policy use the escaped form. */
export function escapeUserName(name: string): string {
  if (BASIC_USER.test(name)) return name;
  return ESCAPED_PREFIX + name.replaceAll(/['+_]/g, (character) => `_${character.charCodeAt(0).toString(16)}`);
}

/** Reverses `escapeUserName`. Any other text is returned unchanged. */
export function unescapeUserName(text: string): string {
  if (!text.startsWith(ESCAPED_PREFIX)) return text;
  const name = text
    .slice(ESCAPED_PREFIX.length)
    .replaceAll(/_(27|2b|5f)/g, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)));
  return escapeUserName(name) === text ? name : text;
}

/**
 * Whether the text is a group name in canonical form. Almost any character is allowed, as in LDAP and Active Directory.
 */
export function isGroupName(text: string): boolean {
  return normalizeGroupName(text) === text;
}

/** Returns the canonical form (trimmed, NFC, case preserved) of a group name, or undefined if it is invalid. */
export function normalizeGroupName(text: string): string | undefined {
  const name = text.trim().normalize('NFC');
  // Group names are used as object keys, where `__proto__` is unsafe.
  return name === '' || name.length > MAX_GROUP_LENGTH || UNPRINTABLE.test(name) || name === '__proto__'
    ? undefined
    : name;
}

/** Whether every release stores this group name as it is. */
export function isBasicGroupName(name: string): boolean {
  return BASIC_GROUP.test(name);
}

/** Joins group names with commas, quoting as in CSV where `parseGroupList` needs it. */
export function formatGroupList(groups: readonly string[]): string {
  return groups.map((group) => (/[,"=]/.test(group) ? `"${group.replaceAll('"', '""')}"` : group)).join(', ');
}

/** Parses `ops, Domain Users, "CN=Ops,OU=G"`. Throws a RangeError with a message for the user. */
export function parseGroupList(text: string): string[] {
  const item = /\s*(?:"((?:[^"]|"")*)"\s*|([^,"]*))(,|$)/y;
  const groups: string[] = [];
  while (item.lastIndex < text.length) {
    const match = item.exec(text);
    if (match === null)
      throw new RangeError('invalid group list: each pair of double quotes must enclose a whole name');
    const [, inQuotes, bare = '', comma] = match;
    if (bare.includes('=') && comma === ',') {
      throw new RangeError('ambiguous group list: put double quotes around a name such as "CN=Ops,OU=G"');
    }
    const written = inQuotes?.replaceAll('""', '"') ?? bare;
    if (written.trim() === '') continue;
    const group = normalizeGroupName(written);
    if (group === undefined) throw new RangeError(`invalid group name ${JSON.stringify(written)}; ${GROUP_NAME_RULE}`);
    groups.push(group);
  }
  return groups;
}
