import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { messageOf } from '@xylem/base';
import { path } from '../route.ts';
import { ask, session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { Screen } from '../ui/screen.tsx';

/** Gives the code that signs in an SSH client of the root proxy that the address names. */
export function SshCodeScreen() {
  const code = useSignal('');
  const problem = useSignal('');
  const [, , proxy = ''] = path.value.split('/');
  useEffect(() => {
    ask('POST', `/at/${encodeURIComponent(proxy)}/api/link`)
      .then(async (answer) => (code.value = ((await answer.json()) as { readonly link: string }).link))
      .catch((error: unknown) => (problem.value = messageOf(error)));
  }, [proxy]);
  return (
    <Screen title="Sign in to SSH">
      <section class="code">
        <p>Paste this code into the terminal in which you called ssh:</p>
        {code.value !== '' && <Copyable label="the code" text={code.value} />}
        <p class="dim">
          It works once, within an hour, and signs in as {session.value?.user}. Give it to nobody: no colleague and no
          administrator needs it.
        </p>
        <p class="problem" role="alert">
          {problem}
        </p>
      </section>
    </Screen>
  );
}
