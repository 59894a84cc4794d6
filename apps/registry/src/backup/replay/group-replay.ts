/** Replays the changes to one user's groups, both those that administrators assign and those from single sign-on. */
import { isDeepStrictEqual } from 'node:util';
import { formatGroupList } from '@xylem/base';
import type { Policy } from '@xylem/policy';
import { listRestrictingGroups } from '../../access/policy/named-groups.ts';
import type { SignOnChange } from '../../accounts/users/user-change.ts';
import type { UserRecord } from '../../store/records/user-record.ts';
import { MAX_GROUPS } from '../../accounts/users/users.ts';
import { proveMembership } from './migration/text-memberships.ts';
import type { TextMembership } from './migration/text-memberships.ts';
import { getGroupEffect } from './policy-effect.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';
import { isListed } from './text-list.ts';

interface RestoredGroups extends Pick<UserRecord, 'groups' | 'external'> {
  /** False if the log cannot establish a relevant group membership. The restore report then mentions the user. */
  readonly isProven: boolean;
}

export class GroupReplay {
  readonly #store: RestoredStore;
  readonly #policy: Policy;
  readonly #saved: UserRecord;
  /** The assigned groups, as established by the events replayed so far. */
  #latest: readonly string[];
  /** The groups for which the log does not establish whether the user is a member. */
  #unproven: readonly string[] = [];
  #signOn: SignOnChange | undefined;
  #isSignOnUnproven = false;
  #lapsesAtMs = Infinity;

  constructor(store: RestoredStore, policy: Policy, saved: UserRecord) {
    this.#store = store;
    this.#policy = policy;
    this.#saved = saved;
    this.#latest = saved.groups;
  }

  assign(groups: readonly string[]): void {
    [this.#latest, this.#unproven] = [groups, []];
  }

  /**
   * Applies groups that were logged as ambiguous text. If the text appears to name a group that only restricts access,
   * the user is assumed to be a member.
   */
  assignFromText(list: TextMembership | undefined): void {
    const candidates = new Set([...this.#saved.groups, ...listRestrictingGroups(this.#policy)]);
    const { true: latest = [], undefined: unproven = [] } = Object.groupBy(candidates, (group) => {
      const had = this.#unproven.includes(group) ? undefined : this.#latest.includes(group);
      const isLikely = had === true || isListed(list, group);
      const isAssumed = isLikely && getGroupEffect(this.#policy, group) === 'restricts';
      return String(proveMembership(list, group, had) ?? (isAssumed || undefined));
    });
    [this.#latest, this.#unproven] = [latest, unproven];
  }

  /** @param signOn Undefined for a login that may have been a single sign-on with any groups. */
  signOn(signOn: SignOnChange | undefined): void {
    this.#signOn = signOn ?? this.#signOn;
    this.#isSignOnUnproven = signOn === undefined;
  }

  /**
   * Expires the groups from the identity provider. They still restrict access, but grant none until the next sign-on.
   */
  lapse(atMs: number): void {
    this.#lapsesAtMs = Math.min(this.#lapsesAtMs, atMs);
  }

  finish(): RestoredGroups {
    const { name } = this.#saved;
    const groups = this.#chooseAssigned();
    const known = this.#signOn?.groups ?? this.#saved.external?.groups ?? [];
    const possible = this.#isSignOnUnproven ? listRestrictingGroups(this.#policy) : [];
    const assumed = possible.filter((group) => !known.includes(group) && !groups.includes(group));
    const external = this.#chooseExternal([...known, ...assumed]);
    const omitted = assumed.filter((group) => external?.groups.includes(group) !== true);
    if (omitted.length < assumed.length) {
      this.#store.withdrawn.add(
        `user/${name}: the log does not show the groups of a sign-on, so every restricting group applies until the next sign-on`,
      );
    }
    const kept = [...groups, ...(external?.groups ?? [])];
    for (const group of this.#latest.filter((each) => !groups.includes(each))) {
      if (getGroupEffect(this.#policy, group) !== 'both') continue;
      const text = `user/${name} joined the group ${group}, which both grants and restricts access`;
      const command = xylem('users', 'set', name, '--add-group', group);
      this.#store.standIns.push({ kind: 'group', group, user: name, kept, text, command });
    }
    const open = [...new Set([...this.#unproven, ...omitted])].filter((group) => !groups.includes(group));
    const restricting = open.filter((group) => getGroupEffect(this.#policy, group) !== 'grants');
    const warning =
      restricting.length === 0
        ? ''
        : `. The restrictions of these groups do not apply until you add the user to them: ${formatGroupList(restricting)}`;
    if (open.length > 0) {
      this.#store.undecided.push({
        text: `user/${name} must log in again, and is restored without these groups, because the log of an earlier release does not show whether the user is a member: ${formatGroupList(open)}${warning}`,
        command: xylem('users', 'set', name, '--add-group', 'GROUP'),
      });
    }
    return { groups, external, isProven: open.length + assumed.length === 0 };
  }

  /**
   * Keeps a group that the user has both in the backup and after the last event. For a group that only restricts
   * access, either is enough.
   */
  #chooseAssigned(): string[] {
    const [{ name, groups: saved }, latest] = [this.#saved, this.#latest];
    const isKept = (group: string): boolean => {
      if (saved.includes(group) && latest.includes(group)) return true;
      const effect = getGroupEffect(this.#policy, group);
      if (saved.includes(group) && effect === 'restricts') {
        const text = `user/${name} left the restricting group ${group}`;
        this.#store.lost.push({ text, command: xylem('users', 'set', name, '--remove-group', group) });
      }
      return effect === 'restricts';
    };
    return [...new Set([...latest, ...saved])].filter(isKept).slice(0, MAX_GROUPS).sort();
  }

  /** Merges the latest single sign-on groups with those in the backup. If they differ, all are marked as expired. */
  #chooseExternal(latest: readonly string[]): UserRecord['external'] {
    const saved = this.#saved.external;
    const account = this.#signOn ?? saved;
    if (account === undefined) return undefined;
    const complete = this.#signOn?.complete ?? true;
    if (complete && this.#lapsesAtMs === Infinity && isDeepStrictEqual(latest, saved?.groups)) return saved;
    const groups = [...new Set([...latest, ...(saved?.groups ?? [])])].slice(0, MAX_GROUPS).sort();
    const untilMs = Math.min(saved?.untilMs ?? 0, this.#lapsesAtMs, this.#store.nowMs);
    const { issuer, subject } = saved ?? account;
    return { ...saved, issuer, subject, groups, untilMs, ...(this.#signOn && { complete }) };
  }
}
