#!/bin/bash
# Signs the release that `npm run package -- --image ...` built, and pushes its image and charts to the image registry.
# Usage: publish.sh <directory> [options for cosign, such as --key]. It needs cosign, helm and skopeo, logged in.
set -euo pipefail
cd "${1:?give the directory of the release}"
shift
sha256sum --check --quiet SHA256SUMS

IFS=@ read -r tagged digest <image.txt
image=${tagged%:*} version=${tagged##*:}
skopeo_options=() helm_options=()
# Like Docker and containerd, expect no TLS from a registry on this machine.
if [[ $image == localhost:* ]]; then skopeo_options=(--dest-tls-verify=false) helm_options=(--plain-http); fi

# This comes first, so that nothing is published if signing does not work.
cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json "$@" SHA256SUMS

skopeo copy --all --preserve-digests "${skopeo_options[@]}" "oci-archive:xylem-image-$version.tar" "docker://$tagged"
cosign sign --yes "$@" "$image@$digest"

for chart in xylem xylem-agent; do
  pushed=$(helm push "${helm_options[@]}" "$chart-chart-$version.tgz" "oci://$image/charts" 2>&1) || {
    echo "$pushed" >&2
    exit 1
  }
  cosign sign --yes "$@" "$image/charts/$chart@$(sed -n 's/^Digest: //p' <<<"$pushed")"
done
