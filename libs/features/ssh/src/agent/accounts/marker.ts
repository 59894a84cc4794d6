/**
 * Xylem keeps metadata ("marks") about each account that it created in the account's comment (GECOS) in /etc/passwd:
 * `Xylem user carol,,,,id=0123456789abcdef site=berlin`. One useradd or usermod call updates both the account and its
 * comment, and userdel removes both. Only root can change the first and last of the comment's comma-separated fields.
 * An account that an earlier release created may have only the first field.
 */
import { readFile } from 'node:fs/promises';
import { isUserName } from '@xylem/base';

const PREFIX = 'Xylem user ';
/** The standard fields of the comment (GECOS): name, room and two telephone numbers. */
const STANDARD_FIELDS = 4;
const KEYS = ['id', 'site', 'state', 'at', 'expiry', 'password', 'linger'] as const;

/**
 * - `id`: the start of the user's ID, or `none` if the user was gone before it was known.
 * - `site`: the site whose agent looks after the account.
 * - `state`: `locking` until the processes have ended, then `locked`. `shared` if it is kept for other users.
 * - `at`: the time of the statement that caused the last change, in Unix milliseconds.
 * - `expiry`, `password`, `linger`: what an unlock restores.
 */
export type AccountMarks = Readonly<Partial<Record<(typeof KEYS)[number], string | undefined>>>;

export interface CreatedAccount {
  readonly login: string;
  readonly uid: number;
  readonly home: string;
  readonly comment: string;
  /** The Xylem user for whom the account was created. */
  readonly user: string;
  readonly marks: AccountMarks;
}

export function formatNewComment(user: string, marks: AccountMarks): string {
  return updateComment(PREFIX + user, marks);
}

/** Replaces the marks in a comment, and keeps the rest. */
export function updateComment(comment: string, marks: AccountMarks): string {
  const fields = comment.split(',');
  const foreign = listWords(comment).filter((word) => !KEYS.some((key) => word.startsWith(`${key}=`)));
  const own = KEYS.flatMap((key) => (marks[key] === undefined ? [] : `${key}=${marks[key]}`));
  const standard = Array.from({ length: STANDARD_FIELDS }, (_, index) => fields[index] ?? '');
  return [...standard, [...foreign, ...own].join(' ')].join(',');
}

function listWords(comment: string): readonly string[] {
  return comment.split(',').slice(STANDARD_FIELDS).join(',').split(' ').filter(Boolean);
}

/**
 * Returns the accounts that Xylem created. Skips an entry that shares its UID with root or another account, because
 * such an entry must have been edited by hand.
 */
export function parseCreatedAccounts(passwd: string): readonly CreatedAccount[] {
  const entries = passwd.split('\n').map((line) => line.split(':'));
  const byUid = Map.groupBy(entries, ([, , uid]) => Number(uid));
  return entries.flatMap(([login = '', , number, , comment = '', home = '']) => {
    const [uid, user] = [Number(number), comment.split(',')[0]?.slice(PREFIX.length) ?? ''];
    if (!comment.startsWith(PREFIX) || !isUserName(user) || !(uid > 0) || byUid.get(uid)?.length !== 1) return [];
    const words = listWords(comment);
    const marks = KEYS.flatMap((key) => {
      const word = words.find((each) => each.startsWith(`${key}=`));
      return word === undefined ? [] : [[key, word.slice(key.length + 1)] as const];
    });
    return { login, uid, home, comment, user, marks: Object.fromEntries(marks) };
  });
}

export async function readCreatedAccounts(): Promise<readonly CreatedAccount[]> {
  return parseCreatedAccounts(await readFile('/etc/passwd', 'utf8'));
}

export function isLocked({ marks }: CreatedAccount): boolean {
  return marks.state === 'locking' || marks.state === 'locked';
}
