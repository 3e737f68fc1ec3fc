"use strict";

const { Client } = require("./lib/client.js");
const {
  ForbiddenError,
  InvalidRequestError,
  LockHeldError,
  LockLostError,
  OutcomeUnknownError,
  RoundDoneError,
  RoundFailedError,
  SidelockError,
  UnavailableError,
} = require("./lib/errors.js");

module.exports = {
  Client,
  ForbiddenError,
  InvalidRequestError,
  LockHeldError,
  LockLostError,
  OutcomeUnknownError,
  RoundDoneError,
  RoundFailedError,
  SidelockError,
  UnavailableError,
};
