import { computed } from '@preact/signals';
import { sites } from '../live.ts';
import { listLabelChoices, listProtocols } from './query.ts';
import { siteQuery, updateSiteQuery } from './url-state.ts';

type Options = readonly (readonly [value: string, label: string])[];

const VIEWS: Options = [
  ['', 'All'],
  ['favourites', 'Favourites'],
  ['recent', 'Recent'],
];
const STATUSES: Options = [
  ['', 'Any status'],
  ['online', 'Online'],
  ['offline', 'Offline'],
];
const SORTS: Options = [
  ['name-desc', 'Name, Z to A'],
  ['status', 'Offline first'],
  ['nodes', 'Most nodes'],
  ['connections', 'Most connections'],
];

const protocols = computed(() => listProtocols(sites.value ?? []));
const labelChoices = computed(() => listLabelChoices(sites.value ?? []));

export function SiteFilters({ isAnyOpen, canFold }: { readonly isAnyOpen: boolean; readonly canFold: boolean }) {
  const { view, protocol, label: selectedLabel } = siteQuery.value;
  // The selected protocol stays in the menu even if no site offers it.
  const names = [...new Set([...protocols.value, protocol])].filter(Boolean);
  const labels = [...new Set([...labelChoices.value, selectedLabel])].filter(Boolean);
  const foldAll = (): void => updateSiteQuery({ fold: isAnyOpen ? 'all' : 'none', open: '', closed: '', full: '' });
  return (
    <div class="site-filters">
      <div class="views" role="group" aria-label="View">
        {VIEWS.map(([value, label]) => (
          <button
            key={value}
            type="button"
            aria-pressed={view === value}
            onClick={() => updateSiteQuery({ view: value })}
          >
            {label}
          </button>
        ))}
      </div>
      <div class="menus">
        <Menu label="Status" name="status" options={STATUSES} />
        <Menu
          label="Protocol"
          name="protocol"
          options={[['', 'Any protocol'], ...names.map((name) => [name, name] as const)]}
        />
        {labels.length > 0 && (
          <Menu
            label="Label"
            name="label"
            options={[['', 'Any label'], ...labels.map((name) => [name, name] as const)]}
          />
        )}
        <Menu label="Sort" name="sort" options={[['', view === 'recent' ? 'Last used' : 'Name, A to Z'], ...SORTS]} />
      </div>
      {canFold && (
        <button type="button" class="quiet fold-all" onClick={foldAll}>
          {isAnyOpen ? 'Collapse all' : 'Expand all'}
        </button>
      )}
    </div>
  );
}

interface MenuProps {
  readonly label: string;
  readonly name: 'status' | 'protocol' | 'label' | 'sort';
  readonly options: Options;
}

function Menu({ label, name, options }: MenuProps) {
  const selected = siteQuery.value[name];
  return (
    <select
      aria-label={label}
      class={selected === '' ? undefined : 'active'}
      value={selected}
      onChange={({ currentTarget }) => updateSiteQuery({ [name]: currentTarget.value })}
    >
      {options.map(([value, text]) => (
        <option key={value} value={value}>
          {text}
        </option>
      ))}
    </select>
  );
}
