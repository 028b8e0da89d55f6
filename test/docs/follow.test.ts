import { expect, test } from 'vitest'
import { follow, stepsOf } from './follow.ts'

const DOCUMENT = `
\`\`\`yaml
# fleetd.yaml
group: web
\`\`\`
\`\`\`yaml
only: shown
\`\`\`
\`\`\`sh
# on beta
echo one \\
  two
# a remark
$ not-a-prompt
\`\`\`
\`\`\`text
rm -rf /
\`\`\`
`

test('parses commands, hosts and files from Markdown code blocks, and ignores other text', () => {
  expect(stepsOf(DOCUMENT.replace('$ not-a-prompt\n', ''))).toEqual([
    { file: 'fleetd.yaml', content: 'group: web\n' },
    { line: 'echo one \\\n  two', on: ['beta'], prints: [], code: 0 },
  ])
  const shown = '```sh\n$ fleetctl members\nNAME  RTT\nbeta  0.6 ms\n$ fleetctl rtt a b   # exit 4\n```\n'
  expect(stepsOf(`<!-- test: skip, since it is slow -->\n${shown}`)).toEqual([])
  expect(stepsOf(shown)).toEqual([
    { line: 'fleetctl members', on: undefined, prints: ['NAME  RTT', 'beta  0.6 ms'], code: 0 },
    { line: 'fleetctl rtt a b   # exit 4', on: undefined, prints: [], code: 4 },
  ])
})

test("runs a page's commands and checks their results", async () => {
  const typed: string[] = []
  const alpha = {
    name: 'alpha',
    home: '/nowhere',
    async type(line: string) {
      typed.push(line)
      if (line === 'fail') return { code: 1, output: 'no\n' }
      return { code: 0, output: line === 'invite' ? 'fleet1.abcdefghijklmnopqrstuvwx\n' : `${line} took 12 ms\n` }
    },
    daemon: async (line: string) => void typed.push(`daemon: ${line}`),
    cable: (state: string) => void typed.push(`cable ${state}`),
    powerOff: async () => void typed.push('off'),
  }
  const computers = new Map([['alpha', alpha]])
  const block = (...lines: string[]): string => `\`\`\`sh\n${lines.join('\n')}\n\`\`\`\n`
  await follow(
    block('invite', 'fleetd --join TOKEN', 'fleetctl join fleet1.hKRp...') + block('$ say', 'say  took 7 ms'),
    computers,
  )
  expect(typed).toEqual([
    'invite',
    'daemon: fleetd --join fleet1.abcdefghijklmnopqrstuvwx',
    'fleetctl join fleet1.abcdefghijklmnopqrstuvwx',
    'say',
  ])
  await follow(block('$ say more', 'say ... took 7 ms', 'say more ...', '... 9 ms'), computers, { patience: 0 })
  await expect(follow(block('$ say more', 'say ... ms x'), computers, { patience: 0 })).rejects.toThrow(/and not/)
  for (const [printed, shown] of [
    ['v1', 'v2'],
    ['0 of 3', '3 of 3'],
    ['1 host', '2 host'],
  ])
    await expect(follow(block(`$ ${printed}`, `${shown} ...`), computers, { patience: 0 })).rejects.toThrow(/and not/)
  await follow(block('cd app', 'say'), computers)
  expect(typed.at(-1)).toBe('cd app\nsay')
  typed.length = 0
  await follow('<!-- alpha: cable down -->\n<!-- alpha: power off -->\n', computers)
  expect(typed).toEqual(['cable down', 'off'])
  const other = follow(block('$ say', 'say nothing'), computers, { patience: 0 })
  await expect(other).rejects.toThrow(/say took 12 ms\n\nand not:\nsay nothing/)
  await expect(follow(block('fail'), computers)).rejects.toThrow(/on alpha: fail\nexited with 1 and printed:\nno/)
  await expect(follow(block('# on gamma', 'say'), computers)).rejects.toThrow(/the host gamma/)
})
