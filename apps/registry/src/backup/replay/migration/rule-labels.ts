import { WORKLOAD_RULES_PREFIX, decodeWorkloadRule } from '../../../store/records/workload-records.ts';
import type { LoggedChange } from '../logged-change.ts';
import type { RestoredStore } from '../restored-store.ts';
import type { TextList } from '../text-list.ts';

/** A workload's join without a `change` names only its rule. Adds that rule's labels, as last logged or as saved. */
export function addRuleLabels<Event extends LoggedChange>(store: RestoredStore, events: readonly Event[]): Event[] {
  const logged = new Map<string, TextList | undefined>();
  return events.map((event) => {
    if (event.kind === 'workload-rule.put') logged.set(event.subject, event.offeredLabels);
    const rule = event.change === undefined ? event.values.rule : undefined;
    if (rule === undefined) return event;
    const items = store.getSaved(`${WORKLOAD_RULES_PREFIX}${rule}`, decodeWorkloadRule)?.labels ?? [];
    return { ...event, offeredLabels: logged.get(rule) ?? { items, mayBeCut: false } };
  });
}
