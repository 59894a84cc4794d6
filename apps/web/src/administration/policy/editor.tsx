import { useSignal } from '@preact/signals';
import type { Signal } from '@preact/signals';
import type { PolicyReview, PolicyReviewContext } from '@xylem/policy/review';
import { useEffect, useRef } from 'preact/hooks';
import { reword } from '../../ui/reword.ts';
import { State } from '../../ui/state.tsx';
import type { CodeEditor, EditorDiagnostic } from './code-editor.ts';
import { policyQuery, reviewDraft } from './state.ts';

export interface ReviewedText {
  readonly text: string;
  readonly review: PolicyReview;
}

interface PolicyEditorProps {
  readonly text: string;
  readonly context: PolicyReviewContext;
  /** If undefined when the editor is mounted, the editor is read-only. */
  readonly onChange: ((text: string) => void) | undefined;
  readonly reviewed: Signal<ReviewedText | undefined>;
}

const VALIDATION_DELAY_MS = 500;

/** The policy text with its errors and warnings, which are updated as the user types. */
export function PolicyEditor({ text, context, onChange, reviewed }: PolicyEditorProps) {
  const host = useRef<HTMLDivElement>(null);
  const editor = useSignal<CodeEditor | undefined>(undefined);
  const latest = useRef({ text, onChange });
  latest.current = { text, onChange };
  useEffect(() => {
    const open = async (): Promise<void> => {
      const loaded = await import('./code-editor.ts');
      if (host.current === null) return;
      editor.value = new loaded.CodeEditor(
        host.current,
        latest.current.text,
        onChange && ((typed) => latest.current.onChange?.(typed)),
      );
    };
    open().catch(() => (policyQuery.problem.value = 'The editor could not be loaded. Reload the page.'));
    return () => editor.value?.destroy();
  }, []);
  useEffect(() => {
    editor.value?.setText(latest.current.text);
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
            {reword(diagnostic.message)}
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
  ].sort((a, b) => a.line - b.line);
}
