/** Replaces the binary of @node-rs/crc32, which needs a Windows library (bcryptprimitives.dll) that Wine 8 lacks. */
const { crc32 } = require('node:zlib');

const CASTAGNOLI = Uint32Array.from({ length: 256 }, (_, byte) => {
  let value = byte;
  for (let bit = 0; bit < 8; bit++) value = (value >>> 1) ^ (value & 1 ? 0x82f63b78 : 0);
  return value;
});

exports.crc32 = (bytes, initial = 0) => crc32(bytes, initial);
exports.crc32c = (bytes, initial = 0) => {
  let value = ~initial;
  for (const byte of bytes) value = (value >>> 8) ^ CASTAGNOLI[(value ^ byte) & 0xff];
  return ~value >>> 0;
};
