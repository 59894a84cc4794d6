import type { ComponentType } from 'preact';
import { path } from '../route.ts';
import { Screen } from '../ui/screen.tsx';
import { AuthorityTab } from './authority.tsx';
import { MachinesTab } from './members.tsx';
import { PolicyTab } from './policy/tab.tsx';
import { UsersTab } from './users.tsx';
import { isAuditor } from '../ui/managed.tsx';

const PARTS: readonly (readonly [part: string, name: string, Part: ComponentType])[] = [
  ['users', 'Users', UsersTab],
  ['policy', 'Policy', PolicyTab],
  ['members', 'Machines', MachinesTab],
  ['authority', 'CA rotation', AuthorityTab],
];

/** The web counterpart of `xylem users`, `policy`, `tokens`, `identities` and `ca`. */
export function AdministrationScreen() {
  const [, , wanted] = path.value.split('/');
  const [shown, , Part = UsersTab] = PARTS.find(([part]) => part === wanted) ?? PARTS[0] ?? [];
  return (
    <Screen title="Administration">
      <ul class="parts" aria-label="Sections">
        {PARTS.map(([part, name]) => (
          <li key={part}>
            <a href={`/administration/${part}`} aria-current={part === shown ? 'page' : undefined}>
              {name}
            </a>
          </li>
        ))}
      </ul>
      {isAuditor() && <p class="remark">You are an auditor: you can read everything here, and change nothing.</p>}
      <Part />
    </Screen>
  );
}
