import { useSignal } from '@preact/signals';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../../calls.ts';
import { onThisPage, useAction } from '../../ui/action.ts';
import { askToConfirm } from '../../ui/confirm.tsx';
import { assertUnmanaged, isAuditor, ManagedNotice } from '../../ui/managed.tsx';
import { Problem } from '../../ui/problem.tsx';
import { ONCE, QueryResult, useQuery } from '../../ui/query.tsx';
import type { Query } from '../../ui/query.tsx';
import { toPlainText } from '../../ui/remedies.ts';
import { formatRelativeTime } from '../../ui/time.ts';
import { AccessCheck } from './access-check.tsx';
import { PolicyEditor } from './editor.tsx';
import { buildPolicyReview, describeConcurrentEdit, TextDiff } from './review.tsx';
import { fetchPolicy, fetchVersion, reviewDraft, useDraft } from './state.ts';
import type { LoadedPolicy, PolicyDraft } from './state.ts';
import './policy.css';

const DISCARD = {
  title: 'Discard your edits?',
  verb: 'Discard',
  consequences: ['Your unsaved edits to the policy are lost. The active policy does not change.'],
};

export function PolicyTab() {
  const query = useQuery([], fetchPolicy);
  return (
    <QueryResult query={query} what="the policy">
      {(policy) => (
        <div class="policy">
          <PolicyForm policy={policy} query={query} />
          <AccessCheck policy={policy} />
        </div>
      )}
    </QueryResult>
  );
}

/** Shows the draft if there is one, or else the chosen version, or else the active one. */
function PolicyForm({ policy, query }: { readonly policy: LoadedPolicy; readonly query: Query<LoadedPolicy> }) {
  const { active, versions, context, owner } = policy;
  const isEditable = owner === undefined && !isAuditor();
  const [draft, setDraft] = useDraft();
  const [chosen, triedText] = [useSignal<bigint | undefined>(undefined), useSignal('')];
  const earlier = useQuery([chosen.value], async () => (chosen.value ? fetchVersion(chosen.value) : undefined), ONCE);
  const original = chosen.value === undefined ? active.yaml : earlier.value.value?.yaml;
  const { text = original, baseVersion = active.version }: Partial<PolicyDraft> = draft.value ?? {};
  const isChanged = text !== undefined && text !== active.yaml;
  const action = useAction();
  const edit = (typed: string): void => setDraft(typed === original ? undefined : { text: typed, baseVersion });
  const show = async (version: bigint): Promise<void> => {
    if (draft.value !== undefined && isChanged && !(await askToConfirm(DISCARD))) return;
    setDraft(undefined);
    chosen.value = version === active.version ? undefined : version;
  };
  const apply = async (): Promise<void> => {
    triedText.value = text ?? '';
    if (text === undefined || !(await reviewAndApply({ text, baseVersion }, query))) return;
    if (draft.value?.text === text) setDraft(undefined);
    chosen.value = undefined;
  };
  const selected = draft.value !== undefined && isChanged ? undefined : (chosen.value ?? active.version);
  return (
    <section aria-label="Policy editor">
      <div class="policy-toolbar">
        <VersionSelect versions={versions} selected={selected} onSelect={show} />
        {(isEditable || selected === undefined) && (
          <button type="button" class="quiet end" disabled={!isChanged} onClick={() => void show(active.version)}>
            Discard edits
          </button>
        )}
        {isEditable && (
          <button type="button" class="main" disabled={!isChanged} onClick={() => action.run(apply)}>
            Review changes
          </button>
        )}
      </div>
      {owner !== undefined && <ManagedNotice owner={owner}>To change the policy,</ManagedNotice>}
      <Problem of={triedText.value === text ? action.error : earlier.error.value} />
      {isEditable && isChanged && baseVersion !== active.version && (
        <ConcurrentEdit
          active={active}
          base={baseVersion}
          onMerged={() => setDraft({ text, baseVersion: active.version })}
        />
      )}
      {text !== undefined && (
        <PolicyEditor key={isEditable} text={text} context={context} onChange={isEditable ? edit : undefined} />
      )}
    </section>
  );
}

interface VersionSelectProps extends Pick<LoadedPolicy, 'versions'> {
  /** Undefined for the draft. */
  readonly selected: bigint | undefined;
  readonly onSelect: (version: bigint) => Promise<void>;
}

function VersionSelect({ versions, selected, onSelect }: VersionSelectProps) {
  const value = String(selected ?? '');
  const choose = (select: HTMLSelectElement): void => {
    void onSelect(BigInt(select.value));
    // The choice shows only once it has taken effect, because the user may decide to keep the draft.
    select.value = value;
  };
  return (
    <select aria-label="Version" onChange={({ currentTarget }) => choose(currentTarget)} value={value}>
      {selected === undefined && <option value="">Your draft</option>}
      {versions.map(({ version, setBy, setAtMs }, index) => (
        <option key={version} value={String(version)}>
          {`Version ${version}, ${setBy.replace(/^user\//, '')}, ${formatRelativeTime(Math.min(Number(setAtMs), Date.now()))}`}
          {index === 0 && ' (active)'}
        </option>
      ))}
    </select>
  );
}

/** Applies the draft once the user has confirmed its effect. Resolves with whether it did. */
async function reviewAndApply({ text, baseVersion }: PolicyDraft, query: Query<LoadedPolicy>): Promise<boolean> {
  await onThisPage(query.refresh());
  if (query.error.value !== undefined || query.value.value === undefined) return false;
  const { active, context, owner } = query.value.value;
  if (owner !== undefined) return false;
  const local = await onThisPage(reviewDraft(text, context, active.yaml));
  if (local.errors.length > 0) throw new Error('The policy has errors. Fix them, then review the changes again.');
  const request = { yaml: text, expectedVersion: active.version };
  // The registry validates the policy too, and also warns if administrators would be locked out.
  const checked = await onThisPage(call(AdminService.setPolicy, { ...request, checkOnly: true }));
  if (checked.problems.length > 0) throw new Error(checked.problems.join('; '));
  const explanations = new Map(local.warnings.map(({ message, explanation }) => [message, explanation]));
  const messages = checked.warnings.map((warning) => toPlainText(explanations.get(warning) ?? warning));
  const review = { ...local, warnings: messages.map((message) => ({ line: 0, column: 0, message })) };
  if (!(await askToConfirm(buildPolicyReview(active, text, review, baseVersion !== active.version)))) return false;
  await assertUnmanaged('Policy', 'policy');
  // If the policy is much shorter, the user has confirmed the registry's warning of that.
  const { problems } = await call(AdminService.setPolicy, { ...request, checkOnly: false, allowShorter: true });
  if (problems.length > 0) throw new Error(problems.join('; '));
  // The new version must be there before the draft goes, or the editor would show the old one in between.
  await query.refresh();
  return true;
}

interface ConcurrentEditProps {
  readonly active: admin.GetPolicyResponse;
  readonly base: bigint;
  readonly onMerged: () => void;
}

/** Shows what another administrator changed since the edit began, unless that version has left the history. */
function ConcurrentEdit({ active, base, onMerged }: ConcurrentEditProps) {
  const before = useQuery([base], async () => (base === 0n ? '' : (await fetchVersion(base)).yaml), ONCE).value.value;
  return (
    <div class="card concurrent-edit" role="alert">
      <p>
        <b>{describeConcurrentEdit(active)}</b> Your draft is unchanged. Merge their changes into your draft before you
        apply it.
      </p>
      {before !== undefined && <TextDiff label="Their changes" before={before} after={active.yaml} />}
      <button type="button" onClick={onMerged}>
        Mark as merged
      </button>
    </div>
  );
}
