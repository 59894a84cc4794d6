/** The form for the policy's `sharing` key. */
import { useSignal } from '@preact/signals';
import type { SubjectOutline } from '@xylem/policy/review';
import type { admin } from '@xylem/wire/admin';
import { AccountForm } from '../account/form.tsx';
import { users } from '../administration/users.tsx';
import { buildGroups } from '../people/groups.ts';
import { policyOutline } from '../people/state.ts';
import { session } from '../session.ts';
import { Choice, Tick } from '../ui/choice.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { openModal } from '../ui/modal.ts';
import { useWatched } from '../ui/query.tsx';
import { reviewAndApply } from './apply-edit.tsx';
import { listSubjects } from './grant-form.ts';

type Entry = NonNullable<SubjectOutline['sharing']>;

const WAYS: Readonly<Record<Entry['ways'][number], string>> = {
  users: 'colleagues who sign in',
  key: 'anyone who has a key',
  public: 'the whole internet',
};

export function describeWays(ways: Entry['ways']): string {
  return ways.length === 0 ? 'Only for themselves' : `With ${ways.map((way) => WAYS[way]).join(', ')}`;
}

/** Allows sharing, or changes what `entry` allows `subject`. */
export function SharingButton({ subject = '', entry }: { readonly subject?: string; readonly entry?: Entry }) {
  if (session.value?.isAdmin !== true) return null;
  const preset = { subject, domain: entry?.domain ?? '', ways: [...(entry?.ways ?? ['users'])], remove: false };
  return (
    <button
      type="button"
      aria-haspopup="dialog"
      aria-label={entry && `Change: sharing by ${subject} under ${entry.domain}`}
      onClick={() => void openModal((done) => <SharingDialog preset={preset} onClose={() => done()} />)}
    >
      {entry ? 'Change' : 'Allow sharing'}
    </button>
  );
}

function SharingDialog({ preset, onClose }: { readonly preset: admin.PolicySharing; readonly onClose: () => void }) {
  const state = useSignal(preset);
  const set = (change: Partial<admin.PolicySharing>): void => void (state.value = { ...state.value, ...change });
  const [known = [], outline = { groups: new Map(), uses: [] }] = [useWatched(users), useWatched(policyOutline)];
  const subjects = listSubjects(
    known,
    buildGroups(known, outline).map(({ name }) => name),
  );
  const domains = [...new Set(outline.uses.flatMap(({ sharing }) => sharing?.domain ?? []))];
  const [{ subject, domain, ways, remove }, isNew] = [state.value, preset.subject === ''];
  const submit = async (): Promise<void> => {
    const sharing = { ...state.value, domain: domain.trim() };
    if (await reviewAndApply({ sharing }, { title: 'Change who may share?', verb: 'Change' })) onClose();
  };
  return (
    <Dialog title={isNew ? 'Allow sharing' : `Sharing by ${subject} under ${domain}`} onClose={onClose}>
      <AccountForm verb="Review" onSubmit={submit}>
        {isNew && (
          <>
            <Choice label="Who" value={subject} options={subjects} onChoose={(chosen) => set({ subject: chosen })} />
            <Field
              label="Domain"
              value={domain}
              onType={(typed) => set({ domain: typed })}
              suggestions={domains}
              placeholder="e.g. share.example.net"
              required
            />
            <p class="dim">
              Use a separate domain, not a subdomain of the server or an app, and point all of its names to{' '}
              {location.hostname} in DNS. Browsers warn unless you supply a wildcard certificate for it.
            </p>
          </>
        )}
        <p>The owner of a share can always open it. Whom else may the owner admit?</p>
        {Object.entries(WAYS).map(([way, text]) => (
          <Tick
            key={way}
            label={text.charAt(0).toUpperCase() + text.slice(1)}
            value={!remove && ways.includes(way)}
            disabled={remove}
            onTick={(isOn) => set({ ways: isOn ? [...ways, way] : ways.filter((each) => each !== way) })}
          />
        ))}
        {!isNew && <Tick label="Do not allow sharing at all" value={remove} onTick={(isOn) => set({ remove: isOn })} />}
      </AccountForm>
    </Dialog>
  );
}
