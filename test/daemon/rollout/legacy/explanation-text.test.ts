import { expect, test } from 'vitest'
import { partsOfText } from '../../../../daemon/rollout/legacy/explanation-text.ts'
import { describeMissing, explanationText } from '../../../../protocol/index.ts'

const layers = [{ layer: 'shop' }, { layer: 'db' }]

test('splits the plain-text rollout explanation of an older daemon into one part per layer', () => {
  const text = 'shop: healthy; waiting for peers to confirm it; db: generation 2 is done'
  const parts = partsOfText(text, layers)
  expect(parts.map(({ layer }) => layer)).toEqual(['shop', 'db'])
  expect(explanationText(parts)).toBe(text)
  expect(partsOfText('the host is drained: disk; rollouts skip it', layers)).toEqual([
    { text: 'the host is drained: disk; rollouts skip it' },
  ])
})

test.each([
  ['no live member has all of image shop:v2: build or import the same image on any member', []],
  [
    'no live member has all of image shop:v2, last held by n1 (left), n2 (failed): start fleetd on n1 or n2, or build or import the same image on any member',
    [
      { name: 'n1', status: 'left' },
      { name: 'n2', status: 'failed' },
    ],
  ],
])('parses and formats the missing-image message of fleetd 0.2: %s', (text, holders) => {
  const missingImage = { image: 'shop:v2', holders }
  expect(partsOfText(`shop: ${text}`, layers)).toEqual([{ layer: 'shop', text, missingImage }])
  expect(describeMissing(missingImage).text).toBe(text)
})
