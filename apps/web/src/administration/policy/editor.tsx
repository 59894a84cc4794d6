import { useSignal } from '@preact/signals';
import type { PolicyReview, PolicyReviewContext } from '@xylem/policy/review';
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks';
import { Problem } from '../../ui/problem.tsx';
import { ONCE, useQuery } from '../../ui/query.tsx';
import { toPlainText } from '../../ui/remedies.ts';
import { State } from '../../ui/state.tsx';
import type { CodeEditor, EditorDiagnostic } from './code-editor.ts';
import { reviewDraft } from './state.ts';

interface PolicyEditorProps {
  readonly text: string;
  readonly context: PolicyReviewContext;
  /** If undefined when the editor is mounted, the editor is read-only. */
  readonly onChange: ((text: string) => void) | undefined;
}

const VALIDATION_DELAY_MS = 500;

/** The policy text with its errors and warnings, which are updated as the user types. */
export function PolicyEditor({ text, context, onChange }: PolicyEditorProps) {
  const host = useRef<HTMLDivElement>(null);
  const editor = useSignal<CodeEditor | undefined>(undefined);
  const reviewed = useSignal<{ text: string; review: PolicyReview } | undefined>(undefined);
  const chunk = useQuery([], () => import('./code-editor.ts'), ONCE);
  const latest = useRef({ text, onChange });
  latest.current = { text, onChange };
  useEffect(() => {
    if (chunk.value.value === undefined || host.current === null) return undefined;
    const report = onChange && ((typed: string) => typed === latest.current.text || latest.current.onChange?.(typed));
    editor.value = new chunk.value.value.CodeEditor(host.current, latest.current.text, report);
    return () => editor.value?.destroy();
  }, [chunk.value.value]);
  // A key press between a render and a later effect would count an edit of the old text as one of the new version.
  useLayoutEffect(() => editor.value?.setText(text), [text]);
  useEffect(() => {
    const validate = async (): Promise<void> => {
      const review = await reviewDraft(text, context);
      if (latest.current.text !== text) return;
      reviewed.value = { text, review };
    };
    // Ignore a failed validation attempt, because the policy is validated again before it is applied.
    const timer = setTimeout(() => void validate().catch(() => undefined), VALIDATION_DELAY_MS);
    return () => clearTimeout(timer);
  }, [text, context]);
  const diagnostics = listDiagnostics(reviewed.value?.review);
  const isCurrent = reviewed.value?.text === text;
  useEffect(() => {
    if (isCurrent) editor.value?.showDiagnostics(diagnostics);
  }, [reviewed.value, editor.value]);
  return (
    <div class="card policy-editor">
      {chunk.error.value !== undefined && <Problem of="The editor could not be loaded. Reload the page." />}
      <div ref={host} class="code-editor" />
      <div class="diagnostics" role="status" aria-label="Errors and warnings">
        {diagnostics.length === 0 && (
          <State mood={isCurrent ? 'good' : 'none'}>{isCurrent ? 'No errors or warnings' : 'Not checked yet'}</State>
        )}
        {diagnostics.map((diagnostic, index) => (
          <button key={index} type="button" class="quiet" onClick={() => editor.value?.reveal(diagnostic)}>
            <State mood={diagnostic.severity === 'error' ? 'bad' : 'partly'}>
              {diagnostic.severity === 'error' ? 'Error' : 'Warning'}
              {diagnostic.line > 0 && `, line ${diagnostic.line}`}
            </State>{' '}
            {diagnostic.message}
          </button>
        ))}
      </div>
    </div>
  );
}

function listDiagnostics(review: PolicyReview | undefined): readonly EditorDiagnostic[] {
  return [
    ...(review?.errors ?? []).map((error) => ({ ...error, severity: 'error' as const })),
    ...(review?.warnings ?? []).map((warning) => ({ ...warning, severity: 'warning' as const })),
  ]
    .map((each) => ({ ...each, message: toPlainText(each.explanation ?? each.message) }))
    .sort((a, b) => a.line - b.line);
}
