/**
 * A log is trusted to restrict access, but not to grant it. Where one change did both, the restore omits the change,
 * and adds rules to the policy that stand in for its restrictions until an administrator repeats it.
 */
import { isRecord, listFirst } from '@xylem/base';
import { isRestrictingRule, matchesPattern, matchesSubject, readPolicy, resolvePrincipals } from '@xylem/policy';
import type { Policy, Rule, Subject } from '@xylem/policy';
import { matchesLabelSelector } from '@xylem/policy/labels';
import { YamlText } from '@xylem/service/yaml-text';
import type { OmittedChange, RestoredStore } from './restored-store.ts';

/** A rule as the policy's text has it. */
type WrittenRule = Readonly<Record<string, unknown>>;

/** A rule without its name. `list` collects the users or sites of all changes for which it stands in. */
interface StandIn {
  readonly fields: WrittenRule;
  readonly list: string;
  readonly item: string;
}

interface AddedRule extends Omit<StandIn, 'item'> {
  readonly name: string;
  readonly items: Set<string>;
}

/** The keys that say where and until when a rule applies, as opposed to what it grants. */
const SCOPE_KEYS = ['sites', 'leaves', 'nodes', 'networks', 'labels', 'apps', 'until'];
const MAX_NAMED_RULES = 8;
/** A seal rule can list this many sites, and every other list is allowed to be longer. */
const MAX_ITEMS = 255;

/** Returns the policy with the rules for `store.standIns`, and reports those changes as lost. */
export function addStandIns(store: RestoredStore, yaml: string): string {
  const labels = store.standIns.filter(({ kind }) => kind === 'label');
  const others = store.standIns.filter(({ kind }) => kind !== 'label');
  // Labels come last, because a rule that stands in for a group may itself select an omitted label.
  return addRules(store, addRules(store, yaml, others), labels);
}

function addRules(store: RestoredStore, yaml: string, changes: readonly OmittedChange[]): string {
  if (changes.length === 0) return yaml;
  const outcome = readPolicy(yaml);
  if (!outcome.ok) return yaml;
  const { policy } = outcome;
  let text = new YamlText(yaml);
  const written = new Map(
    [text.get(['rules'])]
      .flat()
      .filter(isRecord)
      .map((rule) => [rule['name'], rule]),
  );
  const added: AddedRule[] = [];
  /** The added rules that have room for more items. */
  const open = new Map<string, AddedRule>();
  const needMfa = new Set<string>();
  let number = 0;
  const findName = (): string => (written.has(`restore-${++number}`) ? findName() : `restore-${number}`);
  const labels = Map.groupBy(
    changes.filter((change) => change.kind === 'label'),
    ({ leaf }) => leaf,
  );
  for (const change of changes) {
    const omittedKeys = change.kind === 'label' ? (labels.get(change.leaf) ?? []).map(({ key }) => key) : [];
    const places = listStandIns(change, policy, written, omittedKeys).map(({ fields, list, item }) => {
      const id = JSON.stringify([list, fields]);
      const { name, items } = open.getOrInsertComputed(id, () => {
        const rule = { name: findName(), fields, list, items: new Set<string>() };
        added.push(rule);
        return rule;
      });
      if (items.add(item).size === MAX_ITEMS) open.delete(id);
      return `rule ${name}`;
    });
    if (change.kind === 'group' && namesGroup(policy.requireMfa ?? [], change.group)) {
      needMfa.add(change.user);
      places.push('requireMfa');
    }
    const note = `; then undo what the restore added to the policy in its place: ${listFirst(places, MAX_NAMED_RULES)}`;
    store.lost.push({ text: places.length === 0 ? change.text : change.text + note, command: change.command });
  }
  for (const { name, fields, list, items } of added)
    text = text.append(['rules'], { name, ...withTargets({ ...fields, [list]: [...items] }) });
  if (needMfa.size > 0) text = text.set(['requireMfa'], [text.get(['requireMfa']), ...needMfa].flat());
  return text.text;
}

/** @param omittedKeys The keys of all labels that the change's site lacks. A rule may require several of them. */
function listStandIns(
  change: OmittedChange,
  policy: Policy,
  written: ReadonlyMap<unknown, WrittenRule>,
  omittedKeys: readonly string[],
): readonly StandIn[] {
  if (change.kind === 'app') return [{ fields: { deny: ['everyone'] }, list: 'apps', item: change.host }];
  const principals = change.kind === 'group' ? resolvePrincipals(policy, change.user, change.kept) : undefined;
  const isAffected = (rule: Rule): boolean =>
    change.kind === 'group'
      ? namesGroup(rule.subjects, change.group)
      : rule.labels?.some((each) => matchesLabelSelector([each], { [change.key]: change.value })) === true;
  const inScope = policy.rules.filter(
    ({ leaves }) => change.kind !== 'label' || leaves.some((pattern) => matchesPattern(pattern, change.leaf)),
  );
  const hasOtherAccess = inScope.some(
    (rule) =>
      rule.effect === 'allow' &&
      (principals ? rule.subjects.some((subject) => matchesSubject(subject, principals)) : !isAffected(rule)),
  );
  return inScope.flatMap((rule): StandIn | StandIn[] => {
    const original = written.get(rule.name);
    if (original === undefined || !isRestrictingRule(rule) || !isAffected(rule)) return [];
    if (rule.effect === 'allow' && !hasOtherAccess) return [];
    // An allow rule cannot require a second factor without granting access, so its targets are denied.
    const effect = rule.effect === 'allow' ? 'deny' : rule.effect;
    const { name: _, ...fields }: WrittenRule =
      rule.effect === 'allow' ? { deny: original['allow'], ...pick(original, SCOPE_KEYS) } : original;
    if (change.kind === 'group') return { fields: { ...fields, [effect]: [] }, list: effect, item: change.user };
    const { labels, leaves: _leaves, ...others } = fields;
    const rest = Object.entries(isRecord(labels) ? labels : {}).filter(([key]) => !omittedKeys.includes(key));
    const narrowed = { ...others, sites: [], ...(rest.length > 0 && { labels: Object.fromEntries(rest) }) };
    return { fields: narrowed, list: 'sites', item: change.leaf };
  });
}

/** The original rule could omit `nodes` if it had `labels` or `kubernetesGroups`. */
function withTargets(rule: WrittenRule): WrittenRule {
  return ['nodes', 'networks', 'apps'].some((key) => key in rule) ? rule : { ...rule, nodes: ['*'] };
}

function namesGroup(subjects: readonly Subject[], group: string): boolean {
  return subjects.some((subject) => subject.kind === 'group' && subject.group === group);
}

function pick(rule: WrittenRule, keys: readonly string[]): WrittenRule {
  return Object.fromEntries(Object.entries(rule).filter(([key]) => keys.includes(key)));
}
