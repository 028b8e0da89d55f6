import { Readable } from 'node:stream'
import { expect, it } from 'vitest'
import { healthcheckOf } from '../../../../cli/apps/deploy/image-facts.ts'
import { uncheckedWarnings } from '../../../../cli/apps/deploy/warnings.ts'
import type { DeployFile } from '../../../../cli/apps/file/file.ts'
import type { Measured } from '../../../../cli/images/build/index.ts'
import { settings } from '../../../../protocol/index.ts'
import { Layout } from '../../../support/containers.ts'

const CHECKED = { Healthcheck: { Test: ['CMD', 'true'] } }
const WARNING = 'deploy.yaml has no run.checks, so the release counts as healthy as long as it keeps running'

/** Builds a multi-platform OCI image with one platform for each of `configs`. */
async function imageOf(...configs: object[]): Promise<object> {
  const layout = new Layout()
  layout.index(await Promise.all(configs.map((config, at) => layout.image([], config, `linux/cpu${at}`))))
  const parts = [...layout.blobs].reverse().map(([digest, bytes]) => ({
    blob: { digest: digest.slice('sha256:'.length), bytes: () => Readable.from([bytes]) },
  }))
  return { fields: { kind: 'oci' }, parts }
}

async function warningFor(measured: object, run: object = {}): Promise<string | undefined> {
  const file = { path: 'deploy.yaml', run: settings.runSchema.parse(run) }
  return uncheckedWarnings(file, await healthcheckOf(file as DeployFile, measured as Measured))[0]
}

it('does not warn about a missing health check if the image has a HEALTHCHECK on every platform', async () => {
  expect(await warningFor(await imageOf(CHECKED, CHECKED))).toBeUndefined()
})

it("warns about a missing health check if the image's HEALTHCHECK is disabled or absent on any platform", async () => {
  expect(await warningFor(await imageOf(CHECKED, {}))).toBe(WARNING)
  expect(await warningFor(await imageOf({ Healthcheck: { Test: ['NONE'] } }))).toBe(WARNING)
  expect(await warningFor(await imageOf(CHECKED), { healthcheck: false })).toBe(WARNING)
})

it('adds "unless its image has a HEALTHCHECK" to the warning if the image is already in the fleet', async () => {
  expect(await warningFor({ fields: { kind: 'oci' }, stored: '' })).toBe(
    `${WARNING}, unless its image has a HEALTHCHECK`,
  )
})
