// yamux's `ping` waits for an answer, which would double the packets of an idle fleet. It cannot send any other frame
// outside a stream.
import type { StreamMuxer } from '@libp2p/interface'
import type { Pushable } from 'it-pushable'

/** Queues an encoded frame behind those that the muxer has yet to send. */
export const pushFrame = (yamux: StreamMuxer, frame: Uint8Array): void =>
  void (yamux.source as Pushable<Uint8Array>).push(frame)
