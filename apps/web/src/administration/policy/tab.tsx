import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { formatApproximateDuration } from '@xylem/status/format';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { useEffect } from 'preact/hooks';
import { call } from '../../calls.ts';
import { loadSession } from '../../session.ts';
import { askToConfirm } from '../../ui/confirm.tsx';
import { isAuditor, ManagedNotice } from '../../ui/managed.tsx';
import { QueryResult } from '../../ui/query.tsx';
import { AccessCheck } from './access-check.tsx';
import { PolicyEditor } from './editor.tsx';
import type { ReviewedText } from './editor.tsx';
import { buildPolicyReview, describeConcurrentEdit, TextDiff } from './review.tsx';
import {
  fetchPolicy,
  normalizeLineEnds,
  policyDraft,
  policyQuery,
  restorePolicyDraft,
  reviewDraft,
  setPolicyDraft,
} from './state.ts';
import type { LoadedPolicy, PolicyDraft } from './state.ts';
import './policy.css';

/** The text of the most recently loaded policy version. A draft with this text has no edits and is safe to replace. */
let loadedText: string | undefined;

export function PolicyTab() {
  useEffect(restorePolicyDraft, []);
  return (
    <QueryResult query={policyQuery} what="the policy">
      {(policy) => (
        <div class="policy">
          {policy.owner === undefined && !isAuditor() ? (
            <PolicyForm policy={policy} />
          ) : (
            <ReadOnlyPolicy policy={policy} />
          )}
          <AccessCheck />
        </div>
      )}
    </QueryResult>
  );
}

function PolicyForm({ policy: { active, versions, context } }: { readonly policy: LoadedPolicy }) {
  const reviewed = useSignal<ReviewedText | undefined>(undefined);
  const isBusy = useSignal(false);
  const draft = policyDraft.value;
  const edit = (text: string, baseVersion = draft?.baseVersion ?? Number(active.version)): void =>
    setPolicyDraft(text === active.yaml ? undefined : { text, baseVersion });
  const load = (version: bigint): Promise<void> =>
    policyQuery.reportErrors(async () => {
      if (!(await mayDiscardDraft())) return;
      loadedText = normalizeLineEnds((await call(AdminService.getPolicy, { version })).yaml);
      edit(loadedText, Number(active.version));
    });
  const apply = async (): Promise<void> => {
    if (draft === undefined || isBusy.value) return;
    isBusy.value = true;
    await policyQuery.reportErrors(() => reviewAndApply(draft, reviewed));
    isBusy.value = false;
  };
  const discard = (): void => void mayDiscardDraft().then((may) => may && setPolicyDraft(undefined));
  return (
    <section aria-label="Policy editor">
      <div class="policy-toolbar">
        <VersionSelect versions={versions} selected={active.version} onSelect={load} />
        <button type="button" class="quiet end" disabled={draft === undefined} onClick={discard}>
          Discard edits
        </button>
        <button type="button" class="main" disabled={draft === undefined} onClick={() => void apply()}>
          Review changes
        </button>
      </div>
      {draft !== undefined && draft.baseVersion !== Number(active.version) && (
        <ConcurrentEdit active={active} draft={draft} />
      )}
      <PolicyEditor text={draft?.text ?? active.yaml} context={context} onChange={edit} reviewed={reviewed} />
    </section>
  );
}

/** Shows the policy and its earlier versions without letting anyone edit them. */
function ReadOnlyPolicy({ policy }: { readonly policy: LoadedPolicy }) {
  const reviewed = useSignal<ReviewedText | undefined>(undefined);
  const chosen = useSignal<admin.GetPolicyResponse | undefined>(undefined);
  const shown = chosen.value ?? policy.active;
  const load = (version: bigint): Promise<void> =>
    policyQuery.reportErrors(async () => (chosen.value = await call(AdminService.getPolicy, { version })));
  return (
    <section aria-label="Policy editor">
      <div class="policy-toolbar">
        <VersionSelect versions={policy.versions} selected={shown.version} onSelect={load} />
      </div>
      {policy.owner !== undefined && <ManagedNotice owner={policy.owner}>To change the policy,</ManagedNotice>}
      <PolicyEditor text={shown.yaml} context={policy.context} onChange={undefined} reviewed={reviewed} />
    </section>
  );
}

interface VersionSelectProps extends Pick<LoadedPolicy, 'versions'> {
  readonly selected: bigint;
  readonly onSelect: (version: bigint) => Promise<void>;
}

function VersionSelect({ versions, selected, onSelect }: VersionSelectProps) {
  return (
    <select
      aria-label="Version"
      onChange={({ currentTarget }) => void onSelect(BigInt(currentTarget.value))}
      value={String(selected)}
    >
      {versions.map(({ version, setBy, setAtMs }) => (
        <option key={version} value={String(version)}>
          {`Version ${version}, ${setBy.replace(/^user\//, '')}, ${formatApproximateDuration(Date.now() - Number(setAtMs))} ago`}
        </option>
      ))}
    </select>
  );
}

async function mayDiscardDraft(): Promise<boolean> {
  if (policyDraft.value === undefined || policyDraft.value.text === loadedText) return true;
  const consequences = ['Your unsaved edits to the policy are lost. The active policy does not change.'];
  return askToConfirm({ title: 'Discard your edits?', verb: 'Discard', consequences });
}

/** Applies the draft once the user has confirmed its effect. The draft is kept unless it was applied. */
async function reviewAndApply(draft: PolicyDraft, reviewed: Signal<ReviewedText | undefined>): Promise<void> {
  const { text, baseVersion } = draft;
  const policy = await fetchPolicy();
  policyQuery.value.value = policy;
  const { active, context } = policy;
  const local = await reviewDraft(text, context, active.yaml);
  reviewed.value = { text, review: local };
  if (local.errors.length > 0) throw new Error('The policy has errors. Fix them, then review the changes again.');
  const expectedVersion = active.version;
  // The registry validates the policy too, and also warns if administrators would be locked out.
  const checked = await call(AdminService.setPolicy, { yaml: text, expectedVersion, checkOnly: true });
  if (checked.problems.length > 0) throw new Error(checked.problems.join('; '));
  const review = { ...local, warnings: checked.warnings.map((message) => ({ line: 0, column: 0, message })) };
  if (!(await askToConfirm(buildPolicyReview(active, text, review, baseVersion !== Number(expectedVersion))))) return;
  try {
    // If the policy is much shorter, the user has confirmed the registry's warning of that.
    const request = { yaml: text, expectedVersion, checkOnly: false, allowShorter: true };
    const { problems } = await call(AdminService.setPolicy, request);
    if (problems.length > 0) throw new Error(problems.join('; '));
  } finally {
    // After a version conflict, refreshing shows what the other administrator changed.
    await policyQuery.refresh();
  }
  if (policyDraft.value?.text === text) setPolicyDraft(undefined);
  // Reload the session, because its list of web apps comes from the policy.
  await loadSession();
}

/** Shows what another administrator changed since the edit began. */
function ConcurrentEdit({ active, draft }: { readonly active: admin.GetPolicyResponse; readonly draft: PolicyDraft }) {
  const baseText = useSignal<string | undefined>(undefined);
  useEffect(() => {
    baseText.value = draft.baseVersion === 0 ? '' : undefined;
    if (draft.baseVersion === 0) return;
    call(AdminService.getPolicy, { version: BigInt(draft.baseVersion) })
      .then(({ yaml }) => (baseText.value = yaml))
      // The draft's base version may have left the history. The review still compares the draft with the active
      // version.
      .catch(() => undefined);
  }, [draft.baseVersion]);
  return (
    <div class="card concurrent-edit" role="alert">
      <p>
        <b>{describeConcurrentEdit(active)}</b> Your draft is unchanged. Merge their changes into your draft before you
        apply it.
      </p>
      {baseText.value !== undefined && <TextDiff label="Their changes" before={baseText.value} after={active.yaml} />}
      <button type="button" onClick={() => setPolicyDraft({ ...draft, baseVersion: Number(active.version) })}>
        Mark as merged
      </button>
    </div>
  );
}
