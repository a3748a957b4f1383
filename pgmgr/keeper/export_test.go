package keeper

// Agree lets tests check versions that do not exist yet.
var Agree = agree
