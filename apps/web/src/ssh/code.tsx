import { segments } from '../route.ts';
import { apiRequest, session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { Screen } from '../ui/screen.tsx';

/** Shows the one-time code that authenticates an SSH client at the root proxy named in the URL. */
export function SshCodeScreen() {
  const [, proxy = ''] = segments.value;
  const { value: code, error } = useQuery([proxy], () => createCode(proxy), ONCE);
  return (
    <Screen title="Sign in to SSH">
      <section class="fields code">
        <p>Paste this code into the terminal where you ran ssh:</p>
        {code.value !== undefined && <Copyable label="the code" text={code.value} />}
        <p class="dim">
          It works once, within an hour, and signs in as {session.value?.user}. Do not share it. No colleague or
          administrator needs it.
        </p>
        <Problem of={error.value} />
      </section>
    </Screen>
  );
}

async function createCode(proxy: string): Promise<string> {
  const answer = await apiRequest('POST', `/at/${encodeURIComponent(proxy)}/api/link`);
  return ((await answer.json()) as { readonly link: string }).link;
}
