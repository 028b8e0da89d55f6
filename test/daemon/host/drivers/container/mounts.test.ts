import { expect, test } from 'vitest'
import { planMounts } from '../../../../../daemon/host/drivers/container/mounts.ts'
import { settings } from '../../../../../protocol/index.ts'

const planWithoutConsent = (volume: string) => () =>
  planMounts({ run: settings.runSchema.parse({ volumes: [volume] }), fromRelease: true }, '/data/app', undefined)

test.each(['/etc/localtime:/etc/localtime:ro', '/etc/timezone:/etc/timezone:ro'])(
  "a release needs no consent to read the host's time zone with %s",
  volume => expect(planWithoutConsent(volume)()).toContainEqual(expect.objectContaining({ kind: 'host' })),
)

test.each(['/etc/localtime:/etc/localtime', '/etc/shadow:/etc/localtime:ro', '/etc:/etc/localtime:ro'])(
  'a release needs consent for %s',
  volume => expect(planWithoutConsent(volume)).toThrow('add root to releaseUsers'),
)
