/** Reads whether a local agent's site is closed (the switch) or limited to signed logins (the lock). */
import type { AgentConfig } from '@xylem/agent/config';
import type { OwnerState } from '@xylem/agent/owner/gate';
import { readLock, readUpgradeSigners } from '@xylem/agent/owner/lock';
import { readSiteKey } from '@xylem/agent/owner/site-key';
import { findSwitchFile, readSwitch } from '@xylem/agent/owner/switch';
import { truncateToSeconds } from '@xylem/base';
import { expandHome } from '@xylem/platform/home';
import { fetchSiteReport } from './site-files.ts';

export function readFiles(config: AgentConfig): OwnerState {
  const { lock, identity, upgrade } = config;
  const siteSwitch = readSwitch(findSwitchFile(config));
  const signers = upgrade.signersFile === undefined ? undefined : readUpgradeSigners(upgrade.signersFile, identity.dir);
  const parts = [siteSwitch, lock && readLock(lock, identity.dir), readSiteKey(expandHome(identity.dir)), signers];
  return { open: siteSwitch.open, lock, problems: parts.flatMap((part) => part?.problem ?? []) };
}

/** Resolves with the state in the files. If the agent is running, first waits until it enforces that state. */
export async function confirmState(config: AgentConfig): Promise<OwnerState & { readonly isRunning: boolean }> {
  const identify = ({ open, lock }: OwnerState): string => JSON.stringify([open, lock]);
  const expect = ({ unsaved }: OwnerState): OwnerState => ({
    ...readFiles(config),
    ...(unsaved?.isClosed === true && { open: [] }),
  });
  const report = await fetchSiteReport(config, (applied) => identify(applied) === identify(expect(applied)));
  return { ...(report ?? readFiles(config)), isRunning: report !== undefined };
}

export function describeSwitch({ open }: OwnerState): string {
  const until = (time?: string): string => (time === undefined ? '' : ` until ${truncateToSeconds(time)}`);
  const site = open.find(({ node }) => node === undefined);
  const nodes = open.flatMap((each) => (each.node === undefined ? [] : `; ${each.node} is open${until(each.until)}`));
  return `${site === undefined ? 'closed' : `open${until(site.until)}`}${nodes.join('')}`;
}

export function describeLock({ lock }: OwnerState): string {
  if (lock === undefined) return 'no node is locked';
  const what = lock.nodes === undefined ? 'all nodes are' : `every node on the host of ${lock.nodes.join(' or ')} is`;
  return `${what} locked to the keys in ${lock.signersFile}${lock.touchRequired === true ? '; FIDO keys need a touch' : ''}`;
}
