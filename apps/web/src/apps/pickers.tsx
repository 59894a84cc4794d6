/** The fields of an app's form that offer what exists. Each can switch to typing, for what cannot be listed. */
import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import { formatGroupList, parseGroupList } from '@xylem/base';
import { listSubjects } from '../access-forms/grant-form.ts';
import { users } from '../administration/users.tsx';
import { sites } from '../live.ts';
import { buildGroups } from '../people/groups.ts';
import { policyOutline } from '../people/state.ts';
import { Choice } from '../ui/choice.tsx';
import type { Option } from '../ui/choice.tsx';
import { Field } from '../ui/field.tsx';
import { useWatched } from '../ui/query.tsx';
import { listUpstreams, shortenSubject } from './edits.ts';
import type { Route } from './edits.ts';

interface PickerProps {
  readonly value: string;
  readonly onType: (value: string) => void;
}

/** The value of the option that switches to typing. No address or subject looks like this. */
const TYPE = ':';

export function UpstreamPicker({ value, onType, label = 'Node and port' }: PickerProps & { readonly label?: string }) {
  const isTyping = useSignal(false);
  const options = listUpstreams(sites.value ?? [], isTyping.value ? '' : value);
  const choose = (chosen: string): void => {
    isTyping.value = chosen === TYPE;
    if (chosen !== TYPE) onType(chosen);
  };
  return (
    <>
      <Choice
        label={label}
        value={isTyping.value ? TYPE : value}
        options={[...options, [TYPE, 'Not listed, or uses HTTPS…']]}
        onChoose={choose}
      />
      {isTyping.value && (
        <>
          <Field label="Address" value={value} onType={onType} placeholder="e.g. https://nas.home:5001" required />
          <p class="dim">
            Only a machine's owner can offer a node. For a container, add it to the Docker network that the agent
            offers; if it is still not listed, the agent's log says why. For another program, run{' '}
            <code>xylem nodes add</code> on the machine.
          </p>
        </>
      )}
    </>
  );
}

export function RoutesPicker({ routes }: { readonly routes: Signal<readonly Route[]> }) {
  const change = (index: number, ...replacement: Route[]): void =>
    void (routes.value = routes.value.toSpliced(index, 1, ...replacement));
  return (
    <>
      {routes.value.map(({ path, upstream }, index) => (
        <fieldset key={index} class="app-route fields">
          <legend>Route {index + 1}</legend>
          <Field
            label="Paths under"
            value={path}
            onType={(typed) => change(index, { path: typed, upstream })}
            placeholder="e.g. /api"
            required
          />
          <UpstreamPicker label="Go to" value={upstream} onType={(typed) => change(index, { path, upstream: typed })} />
          <button type="button" onClick={() => change(index)}>
            Remove the route
          </button>
        </fieldset>
      ))}
      <button
        type="button"
        class="app-route-add"
        onClick={() => change(routes.value.length, { path: '', upstream: '' })}
      >
        Send a path to another node
      </button>
    </>
  );
}

export function SubjectsPicker({ value, onType }: PickerProps) {
  const isTyping = useSignal(false);
  const [known = [], outline] = [useWatched(users), useWatched(policyOutline)];
  if (isTyping.value)
    return <Field label="Open to (optional)" value={value} onType={onType} placeholder="e.g. carol, group:family" />;
  const groups = buildGroups(known, outline ?? { groups: new Map(), uses: [] });
  const all = listSubjects(
    known,
    groups.map(({ name }) => name),
  ).map(([subject, text]): Option => [shortenSubject(subject), text]);
  const chosen = parseGroupList(value);
  return (
    <>
      <Choice
        label="Open to (optional)"
        optionalPrompt="Add a user or group…"
        value=""
        options={[...all.filter(([subject]) => !chosen.includes(subject)), [TYPE, 'Not listed…']]}
        onChoose={(subject) =>
          subject === TYPE ? (isTyping.value = true) : onType(formatGroupList([...chosen, subject]))
        }
      />
      {chosen.length > 0 && (
        <ul class="app-keys" aria-label="Chosen users and groups">
          {chosen.map((subject) => {
            const text = all.find(([each]) => each === subject)?.[1] ?? subject;
            const remove = (): void => onType(formatGroupList(chosen.filter((each) => each !== subject)));
            return (
              <li key={subject}>
                {text}
                <button type="button" aria-label={`Remove: ${text}`} onClick={remove}>
                  Remove
                </button>
              </li>
            );
          })}
        </ul>
      )}
    </>
  );
}
