// Both entry points share one implementation, so instanceof works in a program that loads the package both ways.
import sidelock from "./index.js";

export const {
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
} = sidelock;
