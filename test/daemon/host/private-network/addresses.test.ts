import { describe, expect, test } from 'vitest'
import { AddressBook } from '../../../../daemon/host/private-network/address-book.ts'
import { assignNames, chooseBlock } from '../../../../daemon/host/private-network/addresses.ts'
import { ipNumber, ipText, parseSubnet } from '../../../../protocol/input/ipv4.ts'

const RANGE = parseSubnet('10.48.0.0/22')
const ALONE = { taken: new Set(), routes: [] }
const placeOf = (layer: string, stack = 'shop') => ({ layer, stack, name: layer, runtime: 'container' })

function attach(book: AddressBook, layer: string, around = ALONE): number {
  book.attach(placeOf(layer), around)
  return book.find(placeOf(layer)).subnet
}

test.for(['10.48.0.1/12', '10.48.0.0/33', '10.48.0/24', '10.256.0.0/16', '010.48.0.0/12', ''])(
  '"%s" is not a subnet',
  text => expect(parseSubnet(text)).toBeUndefined(),
)

test('a block avoids other hosts, the routes of this one and the addresses of names', () => {
  const [taken, routes] = [new Set([ipNumber('10.48.0.0')]), [parseSubnet('10.48.2.128/25')]]
  for (const seed of 'abcdefgh') expect(ipText(chooseBlock(RANGE, seed, taken, routes))).toBe('10.48.1.0')
})

describe('the address book', () => {
  test('takes a block for every 15 apps, and names the setting when the range is exhausted', () => {
    const book = new AddressBook('host', RANGE, undefined)
    const subnets = Array.from({ length: 45 }, (_, at) => attach(book, `app${at}`))
    expect([new Set(subnets).size, book.blocks.length]).toEqual([45, 3])
    expect(() => attach(book, 'last')).toThrow(/10.48.0.0\/22 has no free block .* network.range/)
  })

  test('reuses the subnet that has been free longest, also after a restart', () => {
    const first = new AddressBook('host', RANGE, undefined)
    const subnets = Array.from({ length: 14 }, (_, at) => attach(first, `app${at}`))
    for (const layer of ['app5', 'app2']) first.retain(layer, undefined)
    const book = new AddressBook('host', RANGE, first.toStore())
    expect(['x', 'y', 'z'].map(layer => attach(book, layer))).toEqual([subnets[13] + 16, subnets[5], subnets[2]])
  })

  test('does not reuse a subnet whose bridge still exists', () => {
    const book = new AddressBook('host', RANGE, undefined)
    const [old] = Array.from({ length: 15 }, (_, at) => attach(book, `app${at}`))
    book.retain('app0', undefined)
    const routes = [{ first: old, size: 16 }]
    expect(book.lingering(routes)).toEqual([old])
    expect(attach(book, 'new', { ...ALONE, routes })).not.toBe(old)
  })

  test('keeps track of the bridges of a former range', () => {
    const before = new AddressBook('host', RANGE, undefined)
    const old = attach(before, 'db')
    const book = new AddressBook('host', parseSubnet('10.200.0.0/16'), before.toStore())
    expect([book.blocks, book.attachments, book.lingering([{ first: old, size: 16 }])]).toEqual([[], [], [old]])
  })

  test('keeps both subnets of an app while it moves to another stack', () => {
    const book = new AddressBook('host', RANGE, undefined)
    for (const stack of ['shop', 'blog']) book.attach(placeOf('db', stack), ALONE)
    expect(book.attachments).toHaveLength(2)
    book.retain('db', placeOf('db', 'blog'))
    expect(book.attachments).toMatchObject([{ stack: 'blog' }])
  })
})

test('a name keeps its address while it is absent, until the addresses run out', () => {
  const many = (prefix: string, length: number) => new Set(Array.from({ length }, (_, at) => `${prefix}${at}`))
  const first = assignNames(RANGE, new Map(), new Set(['db', 'web']))
  const second = assignNames(RANGE, first, many('a', 254))
  expect([second.get('db'), new Set(second.values()).size]).toEqual([first.get('db'), 256])
  const third = assignNames(RANGE, second, new Set(['web', 'new']))
  expect([...third.keys()]).toEqual(['web', 'new'])
  expect(third.get('web')).toBe(first.get('web'))
})
