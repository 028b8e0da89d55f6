import type { Digest } from '../../protocol/index.ts'
import type { StoredImage } from '../../rollout/index.ts'
import type { AuditWriter } from '../cluster/audit/index.ts'

/** Writes the audit entry for a new image. `how` is a past participle, such as "fetched". */
export function auditImageAdded(
  note: AuditWriter,
  { digest, manifest }: Pick<StoredImage, 'digest' | 'manifest'>,
  how: string,
): void {
  const { name, version, size } = manifest
  note({
    kind: 'image-added',
    subject: `${name}:${version}`,
    text: `image ${name}:${version} (${digest.slice(0, 12)}, ${size} bytes) was ${how} here`,
    detail: { image: digest },
  })
}

export function auditImageRemoved(note: AuditWriter, image: Digest): void {
  note({
    kind: 'image-removed',
    subject: image,
    text: `image ${image.slice(0, 12)} was removed from this node`,
    detail: { image },
  })
}
