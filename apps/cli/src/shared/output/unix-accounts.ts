/** Explains what happens to the Unix accounts of users who are removed or disabled. */
export function formatAccountLockNotice(users: readonly string[]): string {
  const [only] = users;
  const whom = users.length === 1 ? only : `${users.length} removed or disabled users`;
  const filter = users.length === 1 ? ` --user ${only?.includes("'") === true ? `"${only}"` : only}` : '';
  return `Unix accounts that --create-accounts made for ${whom} will be locked and their processes ended; an offline machine does this when it reconnects
files and shared accounts are kept; see each machine's result with: xylem audit${filter} --search 'Unix account'
`;
}
