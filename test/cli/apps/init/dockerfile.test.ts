import { expect, test } from 'vitest'
import { parseDockerfile } from '../../../../cli/apps/init/dockerfile.ts'

test.each([
  [
    'several ports on continued lines',
    'FROM a\nexpose 80/tcp \\\n# note\n  53/udp\nEXPOSE 81',
    ['80/tcp', '53/udp', '81'],
  ],
  ['ARG and ENV', 'ARG A=1\nFROM a\nARG A\nENV B="2" C=${D:-3}\nENV E 4\nEXPOSE $A ${B} $C $E', ['1', '2', '3', '4']],
  ['an unknown variable', 'FROM a\nEXPOSE $PORT', ['$PORT']],
  ['a stage that is not used', 'FROM a AS dev\nEXPOSE 1\nFROM b\nEXPOSE 2', ['2']],
  ['a stage that is inherited', 'FROM --platform=x a AS Base\nEXPOSE 1\nFROM base\nEXPOSE 2', ['1', '2']],
  ['a here-document', 'FROM a\nCOPY <<EOF /a\nEXPOSE 1\nEOF\nEXPOSE 2', ['2']],
  ['another escape character', '# escape=`\nFROM a\nEXPOSE 1 `\n 2', ['1', '2']],
])('finds the ports of a Dockerfile with %s', (_, text, ports) => {
  expect(parseDockerfile(text).ports).toEqual(ports)
})

test('parses the target stage with the given build arguments', () => {
  const text = 'FROM a AS dev\nARG P=1\nEXPOSE $P\nVOLUME ["/a", "/b"]\nHEALTHCHECK CMD true\nFROM b\nEXPOSE 3'
  expect(parseDockerfile(text, { target: 'dev', args: { P: '2' } })).toEqual({
    base: 'a',
    ports: ['2'],
    volumes: ['/a', '/b'],
    hasHealthcheck: true,
  })
})
