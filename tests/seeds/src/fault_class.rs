//! A macro that declares a simulator's fault classes and their display names.

/// Declares the enum `Class` of a simulator's fault classes, and the type `Fired`, which counts how
/// often each took effect.
#[macro_export]
macro_rules! classes {
    ($($(#[$text:meta])* $name:ident => $word:literal,)+) => {
        /// A class of faults. Each class must take effect at least once in a run of many seeds.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Class {
            $($(#[$text])* $name,)+
        }

        impl Class {
            /// The display names of all classes.
            pub(crate) const WORDS: &[&str] = &[$($word),+];

            pub(crate) fn word(self) -> &'static str {
                Self::WORDS[self as usize]
            }
        }

        /// The number of times that each fault class took effect.
        pub(crate) type Fired = [u64; Class::WORDS.len()];
    };
}
