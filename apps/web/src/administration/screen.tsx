import type { ComponentType } from 'preact';
import { path } from '../route.ts';
import { isAuditor } from '../ui/managed.tsx';
import { Screen } from '../ui/screen.tsx';
import { UpgradesTab } from '../upgrades/tab.tsx';
import { WorkloadsTab } from '../workloads/tab.tsx';
import { AuthorityTab } from './authority.tsx';
import { CertificatesTab } from './certificates.tsx';
import { MachinesTab } from './machines.tsx';
import { PolicyTab } from './policy/tab.tsx';
import { TokensTab } from './tokens.tsx';
import { UsersTab } from './users.tsx';

const PARTS = new Map<string, readonly [title: string, Part: ComponentType]>([
  ['policy', ['Policy', PolicyTab]],
  ['members', ['Machines', MachinesTab]],
  ['tokens', ['Tokens', TokensTab]],
  ['upgrades', ['Upgrades', UpgradesTab]],
  ['certificates', ['Certificates', CertificatesTab]],
  ['workloads', ['Workloads', WorkloadsTab]],
  ['authority', ['CA rotation', AuthorityTab]],
]);

export function AdministrationScreen() {
  const [, , shown = ''] = path.value.split('/');
  const [title, Part] = PARTS.get(shown) ?? ['Users', UsersTab];
  return (
    <Screen title={title}>
      {isAuditor() && <p class="remark">You are an auditor: you can read everything here, and change nothing.</p>}
      <Part />
    </Screen>
  );
}
