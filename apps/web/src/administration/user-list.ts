/** Builds, filters and sorts the rows of the user list. */
import { formatGroupList } from '@xylem/base';
import type { admin } from '@xylem/wire/admin';

export interface ListedUser extends admin.User {
  /** Set if `xylem apply` manages the user. Their password and whether they are disabled remain editable. */
  readonly owner?: string | undefined;
}

/** The text of a row. */
export interface UserRow {
  readonly user: ListedUser;
  readonly name: string;
  readonly role: string;
  readonly groups: string;
  /** The owner name under which `xylem apply` manages the user, or empty if the user is unmanaged. */
  readonly owner: string;
  readonly methods: string;
  readonly factors: string;
  /** Time of the last login, or 0 if the user has never logged in. */
  readonly lastLoginMs: number;
  readonly status: 'active' | 'invited' | 'link expired' | 'disabled';
  /** All words of the row, in lower case. */
  readonly searchText: string;
}

export interface UserOrder {
  readonly column: 'name' | 'role' | 'factors' | 'lastLoginMs' | 'status';
  readonly isDescending: boolean;
}

export const STATUS_SEVERITY = {
  active: 'good',
  invited: 'none',
  'link expired': 'partly',
  disabled: 'bad',
} as const;

const COLLATOR = new Intl.Collator(undefined, { numeric: true });

export function buildUserRow(user: ListedUser, nowMs: number): UserRow {
  const { name, details, hasPassword, issuer, sshKeys, owner = '' } = user;
  const methods = [
    hasPassword && 'password',
    details?.passkeys && 'passkey',
    issuer && 'SSO',
    sshKeys.length > 0 && 'SSH key',
  ];
  const text = {
    name,
    owner,
    role: details === undefined ? '' : describeRole(details),
    groups: formatGroupList([...new Set([...user.groups, ...user.externalGroups])]),
    methods: methods.filter(Boolean).join(', ') || 'nothing yet',
    factors: describeFactors(user),
    status: describeStatus(user, nowMs),
  };
  const searchText = [...Object.values(text), issuer].join(' ').toLowerCase();
  return { ...text, user, lastLoginMs: Number(details?.lastLoginMs ?? 0), searchText };
}

function describeFactors({ details }: admin.User): string {
  if (details === undefined) return '';
  const passkeys = details.passkeys > 1 ? `${details.passkeys} passkeys` : details.passkeys === 1 && 'passkey';
  return [details.hasTotp && 'TOTP', passkeys].filter(Boolean).join(', ') || 'none';
}

function describeStatus({ disabled, details }: admin.User, nowMs: number): UserRow['status'] {
  if (disabled) return 'disabled';
  const expiresAtMs = Number(details?.linkExpiresAtMs ?? 0);
  return expiresAtMs === 0 ? 'active' : expiresAtMs > nowMs ? 'invited' : 'link expired';
}

/** Sorts rows by a column, and breaks ties by name. */
export function sortUserRows(rows: readonly UserRow[], { column, isDescending }: UserOrder): readonly UserRow[] {
  return rows.toSorted((a, b) => {
    const order = column === 'lastLoginMs' ? a[column] - b[column] : COLLATOR.compare(a[column], b[column]);
    return (isDescending ? -order : order) || COLLATOR.compare(a.name, b.name);
  });
}

/** Returns the rows that contain every word of the search. */
export function filterUserRows(rows: readonly UserRow[], search: string): readonly UserRow[] {
  const words = search.toLowerCase().split(/\s+/);
  return rows.filter(({ searchText }) => words.every((word) => searchText.includes(word)));
}

function describeRole({ isAdmin, isAuditor }: admin.UserDetails): string {
  if (isAdmin) return 'administrator';
  return isAuditor === true ? 'auditor' : 'user';
}
