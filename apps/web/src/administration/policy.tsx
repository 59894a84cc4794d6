import { signal, useSignal } from '@preact/signals';
import { messageOf, normalizeUserName, parseTarget } from '@xylem/base';
import { duration } from '@xylem/status';
import { AdminService } from '@xylem/wire/admin';
import type { admin } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { restore } from '../session.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import { Field } from '../ui/field.tsx';
import { State } from '../ui/state.tsx';
import { Answer, Shown } from './answer.tsx';
import { policyChangeOf } from './consequences.ts';

interface Known {
  readonly inForce: admin.GetPolicyResponse;
  /** The newest first. */
  readonly versions: readonly admin.PolicyVersion[];
}

const known = new Answer(async (): Promise<Known> => {
  const [inForce, { versions }] = await Promise.all([
    call(AdminService.getPolicy, { version: 0n }),
    call(AdminService.listPolicies, {}),
  ]);
  return { inForce, versions };
});
/** What is being typed; undefined: what is in force. It outlives a new login in the middle. */
const draft = signal<string | undefined>(undefined);
const remarks = signal<Pick<admin.SetPolicyResponse, 'problems' | 'warnings'>>({ problems: [], warnings: [] });

/** The text of the version that was loaded last; it can be loaded again, so replacing it loses nothing. */
let loadedText: string | undefined;

async function mayDiscardDraft(): Promise<boolean> {
  if (draft.value === undefined || draft.value === loadedText) return true;
  const consequences = ['Your unsaved edits to the policy are lost. The active policy does not change.'];
  return askToConfirm({ title: 'Discard your edits?', verb: 'Discard', consequences });
}

export function PolicyPart() {
  return (
    <Shown answer={known} what="the policy">
      {(now) => (
        <div class="policy">
          <Editor known={now} />
          <Trial />
        </div>
      )}
    </Shown>
  );
}

function Editor({ known: { inForce, versions } }: { readonly known: Known }) {
  const text = draft.value ?? inForce.yaml;
  const { problems, warnings } = remarks.value;
  const type = (typed: string): void => {
    draft.value = typed === inForce.yaml ? undefined : typed;
    remarks.value = { problems: [], warnings: [] };
  };
  /** Warnings are read before anything is set: a policy can lock its administrators out. */
  const save = (): Promise<void> =>
    known.change(async () => {
      const asked = { yaml: text, expectedVersion: inForce.version };
      remarks.value = await call(AdminService.setPolicy, { ...asked, checkOnly: true });
      if (remarks.value.problems.length > 0) return;
      if (!(await askToConfirm(policyChangeOf(inForce.version, remarks.value.warnings)))) return;
      remarks.value = await call(AdminService.setPolicy, { ...asked, checkOnly: false });
      if (remarks.value.problems.length > 0) return;
      draft.value = undefined;
      remarks.value = { problems: [], warnings: [] };
      // The policy names the apps.
      await restore();
    });
  const load = async (version: bigint): Promise<void> =>
    known.tell(async () => {
      if (!(await mayDiscardDraft())) return;
      loadedText = (await call(AdminService.getPolicy, { version })).yaml;
      type(loadedText);
    });
  const undo = (): void => void mayDiscardDraft().then((may) => may && type(inForce.yaml));
  return (
    <form
      class="fields"
      onSubmit={(event) => {
        event.preventDefault();
        save().catch(() => undefined);
      }}
    >
      <textarea
        aria-label="Policy"
        rows={24}
        value={text}
        onInput={({ currentTarget }) => type(currentTarget.value)}
        spellcheck={false}
        wrap="off"
      />
      {[...problems, ...warnings].map((remark) => (
        <State key={remark} mood={problems.length > 0 ? 'bad' : 'partly'}>
          {remark}
        </State>
      ))}
      <footer>
        <select
          aria-label="Version"
          onChange={({ currentTarget }) => void load(BigInt(currentTarget.value))}
          value={String(inForce.version)}
        >
          {versions.map(({ version, setBy, setAtMs }) => (
            <option key={version} value={String(version)}>
              {`Version ${version}, ${setBy.replace(/^user\//, '')}, ${duration(Date.now() - Number(setAtMs))} ago`}
            </option>
          ))}
        </select>
        <button type="button" class="quiet" disabled={draft.value === undefined} onClick={undo}>
          Undo
        </button>
        <button type="submit" class="main" disabled={draft.value === undefined}>
          Put in force
        </button>
      </footer>
    </form>
  );
}

const SSH_PORT = 22;

/** What the policy in force says about one connection, and why. */
function Trial() {
  const user = useSignal('');
  const target = useSignal('');
  const verdict = useSignal<admin.CheckPolicyResponse | string | undefined>(undefined);
  const check = async (): Promise<void> => {
    const parsed = parseTarget(target.value.trim());
    if (!parsed.ok) {
      verdict.value = parsed.problem;
      return;
    }
    const { node, leaf, port } = parsed.target;
    const name = normalizeUserName(user.value) ?? user.value;
    const question = { user: name, node, leaf, port: port === 0 ? SSH_PORT : port, groups: [] };
    verdict.value = await call(AdminService.checkPolicy, question).catch((error: unknown) => messageOf(error));
  };
  return (
    <form
      class="fields trial"
      onSubmit={(event) => {
        event.preventDefault();
        void check();
      }}
    >
      <h2>Who may reach what?</h2>
      <Field label="User" value={user.value} onType={(typed) => (user.value = typed)} required />
      <Field
        label="Node"
        value={target.value}
        onType={(typed) => (target.value = typed)}
        placeholder="web.berlin:22"
        required
      />
      <footer>
        <button type="submit">Ask the policy</button>
      </footer>
      <div role="status">
        <Verdict verdict={verdict.value} />
      </div>
    </form>
  );
}

function Verdict({ verdict }: { readonly verdict: admin.CheckPolicyResponse | string | undefined }) {
  if (verdict === undefined) return null;
  if (typeof verdict === 'string') return <p class="bad">{verdict}</p>;
  const { allowed, reason, logins } = verdict;
  return (
    <>
      <State mood={allowed ? 'good' : 'bad'}>{allowed ? 'Allowed' : 'Denied'}</State>
      <p class="dim">{reason}</p>
      {logins.length > 0 && <p class="dim">SSH logins: {logins.join(', ')}</p>}
    </>
  );
}
