import { expect, test } from 'vitest'
import { droppedVolumes } from '../../../../cli/apps/deploy/warnings.ts'

const warningsFor = (before: string[], after: string[]) =>
  droppedVolumes({ run: { volumes: before } }, { run: { volumes: after } })

test.each([
  ['renamed', ['db:/var/db'], ['db2:/var/db']],
  ['removed', ['db:/var/db', 'logs:/var/log'], ['logs:/var/log']],
  ['made anonymous', ['db:/var/db'], ['/var/db']],
  ['replaced by a directory of the same name', ['db:/var/db'], ['./db:/var/db']],
  ['moved on the host', ['/srv/db:/var/db'], ['/srv/db2:/var/db']],
])('warns of a volume that is %s, and says how to get its data back', (_, before, after) => {
  expect(warningsFor(before, after)).toEqual([expect.stringContaining(`"${before[0]}" mounts them again`)])
})

test.each([
  ['is mounted at another path', ['db:/var/db'], ['db:/data']],
  ['is spelled as its directory', ['db:/var/db'], ['./volumes/db/:/var/db']],
  ['is spelled with a variable', ['./db:/var/db'], ['${FLEET_DATA}/db:/var/db']],
  ['is within a new volume', ['/srv/db/15:/var/db/15'], ['/srv/db:/var/db']],
  ['was read-only', ['/etc/ssl:/etc/ssl:ro'], []],
  ['was anonymous', ['/cache'], []],
])('does not warn of a volume that %s', (_, before, after) => {
  expect(warningsFor(before, after)).toEqual([])
})

test('does not warn on a first deploy', () => {
  expect(droppedVolumes(undefined, { run: { volumes: ['db:/var/db'] } })).toEqual([])
})
