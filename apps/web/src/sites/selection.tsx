/** Lets administrators select sites, and act on all of them at once. */
import type { Signal } from '@preact/signals';
import type { BulkAction } from '../bulk/dialog.tsx';
import { session } from '../session.ts';
import type { Site } from './sites.ts';

export interface Selection {
  /** The sites in the list, with the nodes that the filters leave. */
  readonly shown: readonly Site[];
  readonly selected: Signal<ReadonlySet<string>>;
  /** The site whose checkbox was pressed last. Pressing another with Shift selects the range between them. */
  readonly anchor: Signal<string>;
}

function setSelected(selected: Selection['selected'], sites: readonly Pick<Site, 'name'>[], isSelected: boolean): void {
  const names = new Set(selected.peek());
  for (const { name } of sites) {
    if (isSelected) names.add(name);
    else names.delete(name);
  }
  selected.value = names;
}

export function SiteCheckbox({ site, shown, selected, anchor }: Selection & { readonly site: string }) {
  if (session.value?.isAdmin !== true) return <span class="check" />;
  const isSelected = selected.value.has(site);
  const toggle = ({ shiftKey }: MouseEvent): void => {
    const indexOf = (wanted: string): number => shown.findIndex(({ name }) => name === wanted);
    const [here, there] = [indexOf(site), shiftKey ? indexOf(anchor.value) : -1];
    const other = there === -1 ? here : there;
    setSelected(selected, shown.slice(Math.min(here, other), Math.max(here, other) + 1), !isSelected);
    anchor.value = site;
  };
  return (
    <label class="check">
      <input type="checkbox" aria-label={`Select ${site}`} checked={isSelected} onClick={toggle} />
    </label>
  );
}

/** Shows the column headings, or the bulk actions if sites are selected. Actions skip sites that a filter hides. */
export function ListHeader({ shown, selected }: Selection) {
  const sites = selected.value.size === 0 ? [] : shown.filter(({ name }) => selected.value.has(name));
  const isAll = sites.length === shown.length;
  const open = (action: BulkAction): void => {
    // Sites for which the action fails stay selected.
    import('../lazy-screens.ts')
      .then((file) => file.openBulkAction(action, sites, (name) => setSelected(selected, [{ name }], false)))
      .catch(() => location.reload());
  };
  return (
    <div class={sites.length > 0 ? 'list-header selecting' : 'list-header'}>
      {session.value?.isAdmin ? (
        <label class="check">
          <input
            type="checkbox"
            aria-label="Select all listed sites"
            checked={isAll}
            indeterminate={!isAll && sites.length > 0}
            onClick={() => setSelected(selected, shown, !isAll)}
          />
        </label>
      ) : (
        <i class="check" />
      )}
      {sites.length > 0 ? (
        <>
          <span role="status">{sites.length.toLocaleString('en')} selected</span>
          <button type="button" aria-haspopup="dialog" onClick={() => open('label')}>
            Edit labels
          </button>
          <button type="button" class="bad" aria-haspopup="dialog" onClick={() => open('remove')}>
            Remove…
          </button>
          <button type="button" class="quiet end" onClick={() => (selected.value = new Set())}>
            Clear selection
          </button>
        </>
      ) : (
        <>
          <span>Site</span>
          <span>Status</span>
          <span class="ports">Services</span>
          <span>Labels</span>
        </>
      )}
    </div>
  );
}
