import { useSignal } from '@preact/signals';
import { AccountForm } from '../account/form.tsx';
import { users } from '../administration/users.tsx';
import { sites } from '../live.ts';
import { buildGroups } from '../people/groups.ts';
import { policyOutline } from '../people/state.ts';
import { session } from '../session.ts';
import { Choice, Tick } from '../ui/choice.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { useWatched } from '../ui/query.tsx';
import { reviewAndApply } from './apply-edit.tsx';
import { EMPTY_FORM, listNodes, listPlaces, listPorts, listSubjects, toGrant } from './grant-form.ts';
import type { GrantForm } from './grant-form.ts';

interface GrantProps {
  /** What the page on which the button stands has already chosen. */
  readonly preset: Partial<GrantForm>;
}

export function GrantButton({ preset }: GrantProps) {
  const isOpen = useSignal(false);
  if (session.value?.isAdmin !== true) return null;
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => (isOpen.value = true)}>
        Give access
      </button>
      {isOpen.value && <GrantDialog preset={preset} onClose={() => (isOpen.value = false)} />}
    </>
  );
}

function GrantDialog({ preset, onClose }: GrantProps & { readonly onClose: () => void }) {
  const state = useSignal({ ...EMPTY_FORM, ...preset });
  const set = (change: Partial<GrantForm>): void => void (state.value = { ...state.value, ...change });
  const [form, known, all] = [state.value, useWatched(users) ?? [], sites.value ?? []];
  const groups = buildGroups(known, useWatched(policyOutline) ?? { groups: new Map(), uses: [] }).map(
    ({ name }) => name,
  );
  // A group that only single sign-on knows has a page, but no member yet.
  const [, ownGroup] = /^group:(.+)/s.exec(preset.subject ?? '') ?? [];
  const subjects = listSubjects(known, [...new Set([...groups, ...(ownGroup === undefined ? [] : [ownGroup])])]);
  const submit = async (): Promise<void> => {
    const [grant, { approver, maxDuration }] = [toGrant(form), form];
    const edit = approver === '' ? { grant } : { grantOnRequest: { grant, approvers: [approver], maxDuration } };
    if (await reviewAndApply(edit, { title: 'Give this access?', verb: 'Give access' })) onClose();
  };
  return (
    <Dialog title="Give access" onClose={onClose}>
      <AccountForm verb="Review" onSubmit={submit}>
        <Choice label="Who" value={form.subject} options={subjects} onChoose={(subject) => set({ subject })} />
        <Choice
          label="Where"
          value={form.place}
          options={listPlaces(all)}
          onChoose={(place) => set({ place, node: '' })}
        />
        <Choice label="Node" value={form.node} options={listNodes(all, form)} onChoose={(node) => set({ node })} />
        <Choice label="Port" value={form.port} options={listPorts(all, form)} onChoose={(port) => set({ port })} />
        <Field
          label="SSH accounts on the node (optional)"
          value={form.logins}
          onType={(logins) => set({ logins })}
          placeholder="Each user's own name"
        />
        <Choice
          label="Only on request, approved by"
          value={form.approver}
          options={[['', 'Nobody: no request is needed'], ...subjects]}
          onChoose={(approver) => set({ approver })}
          optionalPrompt="Nobody"
        />
        {form.approver !== '' && (
          <Field
            label="Longest access per request, such as 30m or 4h"
            value={form.maxDuration}
            onType={(maxDuration) => set({ maxDuration })}
            required
          />
        )}
        <Field label="Last day (optional)" type="date" value={form.lastDay} onType={(lastDay) => set({ lastDay })} />
        <Tick
          label="Require a second factor from the last hour"
          value={form.requiresMfa}
          onTick={(requiresMfa) => set({ requiresMfa })}
        />
        <Tick label="Record the sessions" value={form.isRecorded} onTick={(isRecorded) => set({ isRecorded })} />
      </AccountForm>
    </Dialog>
  );
}
