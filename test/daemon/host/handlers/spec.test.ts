import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { EVENT_TYPES, type HandlerFilter, matches, parseHandlerSpec } from '../../../../daemon/host/handlers/spec.ts'

describe('handler spec parsing', () => {
  it.each([
    ['./x', [{ type: '*' }], './x'],
    ['*=./x', [{ type: '*' }], './x'],
    ['member-join=./x a=b', [{ type: 'member-join' }], './x a=b'],
    ['user=./x', [{ type: 'user' }], './x'],
    ['user:deploy=./x', [{ type: 'user', name: 'deploy' }], './x'],
    ['user:a:b=./x', [{ type: 'user', name: 'a:b' }], './x'],
    [
      'member-failed,user:deploy,query:uptime= uptime',
      [{ type: 'member-failed' }, { type: 'user', name: 'deploy' }, { type: 'query', name: 'uptime' }],
      'uptime',
    ],
  ])('parses %s', (text, filters, script) => {
    expect(parseHandlerSpec(text)).toEqual({ text, filters, script })
  })

  it.each([
    ['', /there is no script/],
    ['user=', /there is no script; expected \[TYPE\[,TYPE\]\[:NAME\]=\]SCRIPT/],
    ['member-joined=./x', /"member-joined" is not an event type; expected member-join, .*query, alert, \*/],
    ['FOO=1 ./x', /"FOO" is not an event type.*contains "=", write it as \*=SCRIPT/],
    ['user,=./x', /"" is not an event type/],
    ['user,,query=./x', /"" is not an event type/],
    ['member-join:web=./x', /"member-join:web": only user and query filters can have a :NAME/],
    ['*:a=./x', /"\*:a": only user and query/],
    ['query:_serf_ping=./x', /begin with _ are reserved for fleetd/],
    [`user:${'n'.repeat(129)}=./x`, /longer than 128 bytes/],
    ['user=./x\0', /NUL/],
    [`./${'x'.repeat(16_384)}`, /longer than 16384 bytes/],
  ])('rejects %j and identifies the invalid part', (text, message) => {
    expect(() => parseHandlerSpec(text)).toThrow(message)
  })

  const filter: fc.Arbitrary<HandlerFilter> = fc.oneof(
    fc.record({ type: fc.constantFrom(...EVENT_TYPES) }),
    fc.record({
      type: fc.constantFrom('user' as const, 'query' as const),
      name: fc.stringMatching(/^[^=,_\0][^=,\0]{0,20}$/),
    }),
  )
  const script = fc
    .string({ minLength: 1, maxLength: 60 })
    .filter(text => !text.includes('\0') && text.trim() === text && text !== '')

  it('extracts the filters and the script from randomly generated valid specs', async () => {
    await fc.assert(
      fc.property(fc.array(filter, { minLength: 1, maxLength: 5 }), script, (filters, command) => {
        const head = filters.map(({ type, name }) => (name === undefined ? type : `${type}:${name}`)).join(',')
        expect(parseHandlerSpec(`${head}=${command}`)).toMatchObject({ filters, script: command })
      }),
    )
  })

  it('throws only bad-input errors on arbitrary text', async () => {
    await fc.assert(
      fc.property(fc.string(), text => {
        try {
          expect(parseHandlerSpec(text).filters.length).toBeGreaterThan(0)
        } catch (error) {
          expect(error).toMatchObject({ name: 'FleetError', code: 'bad-input' })
        }
      }),
    )
  })
})

describe('handler filters', () => {
  const is = (text: string, kind: Parameters<typeof matches>[1]): boolean => matches(parseHandlerSpec(text), kind)

  it('matches by event type, and by name for user events and queries', () => {
    expect(is('./x', { type: 'member-reap' })).toBe(true)
    expect(is('member-join=./x', { type: 'member-leave' })).toBe(false)
    expect(is('user=./x', { type: 'user', name: 'any' })).toBe(true)
    expect(is('user:a=./x', { type: 'user', name: 'b' })).toBe(false)
    expect(is('user:a=./x', { type: 'query', name: 'a' })).toBe(false)
    expect(is('user:b,user:a=./x', { type: 'user', name: 'a' })).toBe(true)
  })

  it('never matches internal events or queries, whose names begin with _', () => {
    expect(is('./x', { type: 'query', name: '_serf_ping' })).toBe(false)
    expect(is('user=./x', { type: 'user', name: '_x' })).toBe(false)
  })
})

it('an empty filter or name matches everything, as in Serf', () => {
  expect(parseHandlerSpec('=A=1 ./x')).toMatchObject({ filters: [{ type: '*' }], script: 'A=1 ./x' })
  expect(parseHandlerSpec('user:,query:=./x').filters).toEqual([{ type: 'user' }, { type: 'query' }])
})
