import type { PolicyOutline } from '@xylem/policy/review';
import { AdminService } from '@xylem/wire/admin';
import { call } from '../calls.ts';
import { segments } from '../route.ts';
import { Query } from '../ui/query.tsx';

export const policyOutline = new Query(async (): Promise<PolicyOutline> => {
  const [{ version, yaml }, { outlinePolicyText }] = await Promise.all([
    call(AdminService.getPolicy, { version: 0n }),
    import('../administration/policy/code-editor.ts'),
  ]);
  const outline = version === 0n ? { groups: new Map(), uses: [] } : outlinePolicyText(yaml);
  if (outline === undefined) throw new Error('The active policy cannot be read. Open Policy to see its errors.');
  return outline;
});

/** Returns the name in `/users/<name>` or `/groups/<name>`. */
export function readNameInPath(): string {
  return segments.value[1] ?? '';
}
