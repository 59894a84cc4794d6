interface AccountMenuProps {
  /** The account in use. */
  readonly login: string;
  /** The accounts that the policy grants. */
  readonly logins: readonly string[] | undefined;
  readonly onChoose: (login: string) => void;
}

/** Offers the user's other accounts on a node. Renders nothing if there are none. */
export function AccountMenu({ login, logins = [], onChoose }: AccountMenuProps) {
  const others = logins.filter((other) => other !== login);
  const [only] = others;
  if (only === undefined) return null;
  if (others.length === 1) {
    return (
      <button type="button" onClick={() => onChoose(only)}>
        Open as {only}
      </button>
    );
  }
  return (
    <select
      aria-label="Open as another account"
      value=""
      onChange={({ currentTarget }) => onChoose(currentTarget.value)}
    >
      <option value="" disabled>
        Open as…
      </option>
      {others.map((other) => (
        <option key={other}>{other}</option>
      ))}
    </select>
  );
}
