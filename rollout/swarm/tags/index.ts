// Pure logic that merges registry pushes into a tag-to-image map. daemon/images/tags stores and gossips the pushes.

export { createTagRegister, type TagRegister } from './register.ts'
