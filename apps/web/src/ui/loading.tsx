export function LoadingIndicator({ what }: { readonly what: string }) {
  return (
    <div class="waiting" role="status" aria-label={`Loading ${what}`}>
      <i />
      <i />
      <i />
    </div>
  );
}
