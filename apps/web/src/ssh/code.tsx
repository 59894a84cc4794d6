import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { path } from '../route.ts';
import { apiRequest, session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { reword } from '../ui/reword.ts';
import { Screen } from '../ui/screen.tsx';

/** Shows the one-time code that authenticates an SSH client at the root proxy named in the URL. */
export function SshCodeScreen() {
  const code = useSignal('');
  const problem = useSignal('');
  const [, , proxy = ''] = path.value.split('/');
  useEffect(() => {
    apiRequest('POST', `/at/${encodeURIComponent(proxy)}/api/link`)
      .then(async (answer) => (code.value = ((await answer.json()) as { readonly link: string }).link))
      .catch((error: unknown) => (problem.value = errorMessage(error)));
  }, [proxy]);
  return (
    <Screen title="Sign in to SSH">
      <section class="code">
        <p>Paste this code into the terminal where you ran ssh:</p>
        {code.value !== '' && <Copyable label="the code" text={code.value} />}
        <p class="dim">
          It works once, within an hour, and signs in as {session.value?.user}. Do not share it. No colleague or
          administrator needs it.
        </p>
        <p class="problem" role="alert">
          {reword(problem.value)}
        </p>
      </section>
    </Screen>
  );
}
