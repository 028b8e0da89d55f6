import { expect, test } from 'vitest'
import { digestOf, releaseManifest } from '../../../../cli/apps/deploy/release.ts'
import { versionConflict } from '../../../../cli/apps/deploy/versions.ts'

function namesake(MODE: string, isOwn: boolean) {
  const content = { kind: 'tree', size: 0, index: 'a'.repeat(64) }
  const manifest = releaseManifest('shop', 'v1', content, {
    layer: 'shop',
    run: { env: { MODE } },
    secrets: {},
    select: {},
  })
  return { manifest, digest: digestOf(manifest), hasOtherFiles: false, isOwn }
}

test('refuses to reuse a deployed version with different settings', () => {
  const staging = namesake('a', false)
  const prod = namesake('b', true)
  const candidate = { manifest: staging.manifest, group: 'prod' }
  expect(versionConflict(candidate, [staging])).toBeUndefined()
  expect(versionConflict(candidate, [namesake('a', true), prod])).toBeUndefined()
  expect(versionConflict(candidate, [staging, prod])?.message).toMatch(/different run.env.MODE/)
})
