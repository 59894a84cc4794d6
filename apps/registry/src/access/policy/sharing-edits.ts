/** Edits the policy's `sharing` key, for `xylem policy sharing` and the web UI. */
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import { SHARING_WAYS, parseShareDomain } from '@xylem/policy';
import type { YamlText } from '@xylem/service/yaml-text';
import type { admin } from '@xylem/wire/admin';
import { listItems, listOthers, setList } from './rule-edits.ts';

/** Gives a subject exactly these ways under a domain, or removes it. Other subjects keep their ways. */
export function setSharing(text: YamlText, { subject, domain: typed, ways, remove }: admin.PolicySharing): YamlText {
  const [domain, wanted] = [readDomain(typed), readWays(ways)];
  const own = [...listItems(text, ['sharing']).keys()].filter((index) => {
    const allow = ['sharing', index, 'allow'];
    const isListed = listOthers(text, allow, subject).length < listItems(text, allow).length;
    return isListed && readDomain(String(text.get(['sharing', index, 'domain']))) === domain;
  });
  if (remove && own.length === 0)
    throw notFoundError('invalid', `sharing does not list ${subject} for ${domain}`, 'check both names');
  const hasWantedWays = (index: number): boolean =>
    readWays([text.get(['sharing', index, 'ways']) ?? 'users'].flat()).join() === wanted.join();
  const isAlone = (index: number): boolean => listOthers(text, ['sharing', index, 'allow'], subject).length === 0;
  // An entry is changed in place if possible, because a user's first entry gives the default domain.
  const kept = remove ? undefined : own.find((index) => hasWantedWays(index) || isAlone(index));
  let edited = kept === undefined || hasWantedWays(kept) ? text : setList(text, ['sharing', kept, 'ways'], wanted);
  if (kept === undefined && !remove) edited = edited.append(['sharing'], { allow: [subject], domain, ways: wanted });
  for (const index of own.filter((each) => each !== kept).toReversed()) {
    const allow = ['sharing', index, 'allow'];
    // Release 0.8 cannot read a policy that has the key, even without entries.
    if (!isAlone(index)) edited = setList(edited, allow, listOthers(edited, allow, subject));
    else
      edited =
        listItems(edited, ['sharing']).length === 1 ? edited.delete('sharing') : edited.remove(['sharing'], index);
  }
  return edited;
}

function readDomain(text: string): string {
  const domain = parseShareDomain(text);
  if (!domain.ok) throw new RegistryRequestError('invalid', domain.why);
  return domain.value;
}

/** Returns the ways in their usual order. */
function readWays(ways: readonly unknown[]): readonly string[] {
  const unknown = ways.find((way) => !SHARING_WAYS.some((known) => known === way));
  if (unknown === undefined) return SHARING_WAYS.filter((way) => ways.includes(way));
  const cause = `there is no way of sharing ${JSON.stringify(unknown)}`;
  throw new RegistryRequestError('invalid', cause, 'use users, key or public');
}
